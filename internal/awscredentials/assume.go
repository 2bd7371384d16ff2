package awscredentials

import (
	"cmp"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// Role is an IAM role that is assumed with other credentials.
type Role struct {
	ARN, SessionName, ExternalID string
	// STSRegion selects a regional endpoint of STS. Empty or "aws-global" selects the global one.
	STSRegion string
}

// Assume returns a provider for the role's temporary credentials. It sends no request.
func (r Role) Assume(base *Provider, transport *http.Transport) *Provider {
	endpoint, region := r.stsEndpoint()
	service := roleCredentialService{name: "STS (AssumeRole)", isRemote: true}
	sts := &credentials.STSAssumeRole{
		Client:      service.newClient(transport),
		STSEndpoint: cmp.Or(stsEndpointFromEnv(), endpoint),
	}

	request := func(cc *credentials.CredContext) (credentials.Value, error) {
		keys, err := CurrentKeys(base)
		if err != nil {
			return credentials.Value{}, err
		}

		sts.Options = credentials.STSAssumeRoleOptions{
			AccessKey: keys.AccessKeyID, SecretKey: keys.SecretKey, SessionToken: keys.SessionToken,
			Location: region, RoleARN: r.ARN, RoleSessionName: r.SessionName, ExternalID: r.ExternalID,
		}
		return sts.RetrieveWithCredContext(cc)
	}
	return credentials.New(&roleCredentialsProvider{
		serviceName: service.name, request: request, expiry: &sts.Expiry, now: time.Now,
	})
}

func (r Role) stsEndpoint() (url, signingRegion string) {
	switch region := r.STSRegion; {
	case region == "", region == "aws-global":
		return "https://sts.amazonaws.com", "us-east-1"
	case strings.HasPrefix(region, "cn-"):
		return "https://sts." + region + ".amazonaws.com.cn", region
	default:
		return "https://sts." + region + ".amazonaws.com", region
	}
}
