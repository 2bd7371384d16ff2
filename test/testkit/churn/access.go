package churn

import (
	"cmp"
	"context"
	"crypto/sha256"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const scramSHA256, scramIterations = 1, 4096

// CreateUsers creates users whose passwords are unknown.
func (c Client) CreateUsers(ctx context.Context, names ...string) error {
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	for _, name := range names {
		secret := sha256.Sum256([]byte(name))
		req.Upsertions = append(req.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			Name: name, Mechanism: scramSHA256, Iterations: scramIterations, Salt: secret[:], SaltedPassword: secret[:],
		})
	}
	return c.alterUsers(ctx, req)
}

func (c Client) alterUsers(ctx context.Context, req *kmsg.AlterUserSCRAMCredentialsRequest) error {
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	for _, r := range resp.Results {
		err = cmp.Or(err, kerr.ErrorForCode(r.ErrorCode))
	}
	return err
}

// CreateACLs allows each user to read the topic of the same name.
func (c Client) CreateACLs(ctx context.Context, users ...string) error {
	req := kmsg.NewPtrCreateACLsRequest()
	for _, name := range users {
		req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: name,
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: "User:" + name, Host: "*",
			Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow,
		})
	}

	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	for _, r := range resp.Results {
		err = cmp.Or(err, kerr.ErrorForCode(r.ErrorCode))
	}
	return err
}

// DeleteUser deletes a user and its ACLs.
func (c Client) DeleteUser(ctx context.Context, name string) error {
	acls := kmsg.NewPtrDeleteACLsRequest()
	acls.Filters = []kmsg.DeleteACLsRequestFilter{{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Principal: new("User:" + name), Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}}
	resp, err := acls.RequestWith(ctx, c)
	if err != nil {
		return err
	}

	user := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	user.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: name, Mechanism: scramSHA256}}
	return cmp.Or(kerr.ErrorForCode(resp.Results[0].ErrorCode), c.alterUsers(ctx, user))
}
