package harness

import (
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	scramSHA256     = 1 // the mechanism's number in AlterUserSCRAMCredentials
	scramIterations = 4096
)

// CreateSCRAMUser creates a user for SCRAM-SHA-256.
func CreateSCRAMUser(ctx context.Context, admin *kgo.Client, name, password string) error {
	salt := []byte(rand.Text())
	salted, err := pbkdf2.Key(sha256.New, password, salt, scramIterations, sha256.Size)
	if err != nil {
		return err
	}

	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	req.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
		{Name: name, Mechanism: scramSHA256, Iterations: scramIterations, Salt: salt, SaltedPassword: salted}}
	resp, err := req.RequestWith(ctx, admin)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Results[0].ErrorCode)
}
