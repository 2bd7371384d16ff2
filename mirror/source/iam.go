package source

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/aws"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/multiraftd/multiraftd/internal/awscredentials"
)

const (
	iamHandler      = "software.amazon.msk.auth.iam.IAMClientCallbackHandler"
	iamOAuthHandler = "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler"

	// defaultSessionName is that of the Java library. A trust policy can require it.
	defaultSessionName = "aws-msk-iam-auth"
)

var (
	awsRegion       = regexp.MustCompile(`^[a-z0-9-]*$`)
	credentialScope = regexp.MustCompile(`/([^/]+)/kafka-cluster/aws4_request$`)
)

// loadIAM reads the AWS_MSK_IAM settings of the library aws-msk-iam-auth.
func (s settings) loadIAM() (func() sasl.Mechanism, error) {
	o, err := s.loginOptions("IAM")
	if err != nil {
		return nil, err
	}

	o.takeChoice(clientHandlerKey, iamHandler)
	return o.loadIAMLogin(iamMechanism)
}

func (o *loginOptions) loadIAMLogin(mechanism string) (func() sasl.Mechanism, error) {
	profile := o.take("awsProfileName")
	role := awscredentials.Role{ARN: o.take("awsRoleArn")}
	stsRegion := o.take("awsStsRegion") // files often have it without a role, where Java does not use it either

	var keys awscredentials.Keys
	if role.ARN != "" {
		role.STSRegion = stsRegion
		role.SessionName = cmp.Or(o.take("awsRoleSessionName"), defaultSessionName)
		role.ExternalID = o.take("awsRoleExternalId")
		keys.AccessKeyID = o.take("awsRoleAccessKeyId")
		keys.SecretKey = o.take("awsRoleSecretAccessKey")
		keys.SessionToken = o.take("awsRoleSessionToken")
	}

	switch {
	case profile != "" && role.ARN != "":
		o.failf("awsProfileName conflicts with awsRoleArn; to assume the role with a profile, set AWS_PROFILE")
	case strings.Contains(profile, "="): // errors quote the profile, which must not include the next line
		o.failf("awsProfileName is invalid; write the name of a profile")
	case !awsRegion.MatchString(stsRegion):
		o.failf("awsStsRegion is invalid; write a region such as eu-west-1")
	case keys != awscredentials.Keys{} && (keys.AccessKeyID == "" || keys.SecretKey == ""):
		o.failf("awsRoleAccessKeyId or awsRoleSecretAccessKey is missing; set both")
	}
	if err := o.finish(); err != nil {
		return nil, err
	}

	transport := &http.Transport{Proxy: http.ProxyFromEnvironment}
	provider, err := openAWSCredentials(keys, profile, transport)
	if err != nil {
		return nil, err
	}
	if role.ARN != "" {
		provider = role.Assume(provider, transport)
	}

	return func() sasl.Mechanism { return iamLogin{mechanism, provider} }, nil
}

func openAWSCredentials(
	keys awscredentials.Keys, profile string, transport *http.Transport,
) (*awscredentials.Provider, error) {
	switch {
	case keys.AccessKeyID != "":
		return awscredentials.Static{Keys: keys}.Open()
	case profile != "":
		provider, err := awscredentials.Static{File: awscredentials.FileFromEnv(), Profile: profile}.Open()
		if err != nil {
			return nil, fmt.Errorf("read the credentials of awsProfileName: %w", err)
		}
		return provider, nil
	}

	provider, err := awscredentials.OpenDefault(transport)
	if err != nil {
		return nil, explainAWSCredentialsError(err)
	}
	return provider, nil
}

func explainAWSCredentialsError(err error) error {
	return fmt.Errorf("get AWS credentials for the source: %w; check the IAM role, "+
		"or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or awsProfileName", err)
}

// iamLogin signs each login with the current credentials, for AWS_MSK_IAM or OAUTHBEARER.
type iamLogin struct {
	mechanism string
	provider  *awscredentials.Provider
}

func (l iamLogin) Name() string { return l.mechanism }

func (l iamLogin) Authenticate(ctx context.Context, addr string) (sasl.Session, []byte, error) {
	keys, err := awscredentials.CurrentKeys(l.provider)
	if err != nil {
		return nil, nil, explainAWSCredentialsError(err)
	}

	auth := aws.Auth{AccessKey: keys.AccessKeyID, SecretKey: keys.SecretKey, SessionToken: keys.SessionToken}
	signer := auth.AsManagedStreamingIAMMechanism()
	session, payload, err := signer.Authenticate(ctx, addr)
	if err != nil {
		return nil, nil, fmt.Errorf("sign the IAM login: %w; set AWS_REGION", err)
	}
	if l.mechanism == iamMechanism {
		return session, payload, nil
	}

	token, err := presignToken(ctx, signer, payload)
	if err != nil {
		return nil, nil, fmt.Errorf("sign the IAM token: %w", err)
	}
	return oauth.Auth{Token: token}.AsMechanism().Authenticate(ctx, addr)
}

// presignToken returns the OAUTHBEARER token of Amazon MSK, which is a presigned URL of the region's
// endpoint. An AWS_MSK_IAM payload has the same parameters, so franz-go's signer computes them.
// brokerPayload is the payload for the broker, which contains the broker's region.
func presignToken(ctx context.Context, signer sasl.Mechanism, brokerPayload []byte) (string, error) {
	var fields map[string]string
	if err := json.Unmarshal(brokerPayload, &fields); err != nil {
		return "", err
	}

	scope := credentialScope.FindStringSubmatch(fields["x-amz-credential"])
	if scope == nil {
		return "", errors.New("the signature has no region; check AWS_REGION")
	}

	host := "kafka." + scope[1] + ".amazonaws.com"
	_, payload, err := signer.Authenticate(ctx, host+":443")
	if err != nil {
		return "", err
	}
	if err := json.Unmarshal(payload, &fields); err != nil {
		return "", err
	}

	query := url.Values{}
	for _, name := range []string{
		"Action", "User-Agent", "X-Amz-Algorithm", "X-Amz-Credential", "X-Amz-Date", "X-Amz-Expires",
		"X-Amz-Security-Token", "X-Amz-Signature", "X-Amz-SignedHeaders",
	} {
		if value := fields[strings.ToLower(name)]; value != "" {
			query.Set(name, value)
		}
	}
	return base64.RawURLEncoding.EncodeToString([]byte("https://" + host + "/?" + query.Encode())), nil
}
