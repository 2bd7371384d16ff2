package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// These users exist when authorization is enabled. testSuiteUser runs the test suites of Kafka
// client libraries. Each user's password equals the user name.
const (
	adminUser     = "root"
	testSuiteUser = "suite"
)

func (r *fixture) certPath(name string) string { return filepath.Join(r.dir, "certs", name) }

// enableAuth creates certificates and configures the cluster to bootstrap with TLS and
// authorization. Kafka clients may still connect in plaintext.
func (r *fixture) enableAuth(ctx context.Context, cfg *localcluster.Config) error {
	steps := [][]string{
		{"ca", r.certPath("")},
		{"client", r.certPath(""), adminUser},
		{"client", r.certPath(""), testSuiteUser},
	}

	for id := 1; id <= nodeCount; id++ {
		steps = append(steps, []string{"node", r.certPath(""), fmt.Sprint(id), "localhost", "127.0.0.1"})
		pair := []string{
			r.certPath(fmt.Sprintf("node-%d.crt", id)),
			r.certPath(fmt.Sprintf("node-%d.key", id)),
			r.certPath("ca.crt"),
		}

		cfg.NodeFlags[id] = append(cfg.NodeFlags[id], "--client-tls-cert", pair[0], "--client-tls-key", pair[1],
			"--client-tls-ca", pair[2],
			"--peer-tls-cert", pair[0], "--peer-tls-key", pair[1], "--peer-tls-ca", pair[2], "--tls-optional",
			"--oauth-keys", r.certPath("keys.json"), "--oauth-issuer", tokenIssuer, "--oauth-audience", tokenAudience,
			"--authorization", "on", "--admins", "User:"+adminUser, "--user", adminUser,
			"--password-file", r.passwordFile(adminUser))
	}

	cfg.MrctlFlags = []string{
		"--tls-ca", r.certPath("ca.crt"), "--tls-cert", r.certPath("client-" + adminUser + ".crt"),
		"--tls-key", r.certPath("client-" + adminUser + ".key"),
	}

	for _, args := range steps {
		_, err := r.runProgram(ctx, "", filepath.Join(r.binDir, "mrctl"), append([]string{"cert"}, args...)...)
		if err != nil {
			return err
		}
	}

	return errors.Join(r.writeSigningKeys(), os.WriteFile(r.passwordFile(adminUser), []byte(adminUser+"\n"), 0o600))
}

func (r *fixture) passwordFile(user string) string { return filepath.Join(r.dir, user+".password") }

// createTestSuiteUser creates the user that runs a Kafka client library's own test suite. The user
// may run transactions and manage topics and consumer groups, but not cluster settings or users.
func (r *fixture) createTestSuiteUser(ctx context.Context) error {
	if err := r.createUser(ctx, testSuiteUser, "--read", "*", "--write", "*", "--group", "*"); err != nil {
		return err
	}

	for _, rule := range []string{
		"create topic:*", "delete topic:*", "delete group:*", "alter topic:*", "alter-configs topic:*",
		"alter-configs group:*", "write transactional-id:*",
	} {
		if err := r.addAllowACL(ctx, testSuiteUser, rule); err != nil {
			return err
		}
	}

	return nil
}

// createUser creates a user with only the permissions that the given mrctl flags grant.
func (r *fixture) createUser(ctx context.Context, name string, grants ...string) error {
	if err := os.WriteFile(r.passwordFile(name), []byte(name+"\n"), 0o600); err != nil {
		return err
	}
	return r.runMrctl(ctx,
		append([]string{"user", "create", name, "--new-password-file", r.passwordFile(name)}, grants...)...)
}

// addAllowACL adds an ACL such as "create topic:*".
func (r *fixture) addAllowACL(ctx context.Context, user, rule string) error {
	var operation, resource string
	if _, err := fmt.Sscan(rule, &operation, &resource); err != nil {
		return err
	}
	return r.runMrctl(ctx, "acl", "allow", "User:"+user, operation, resource)
}

func (r *fixture) runMrctl(ctx context.Context, args ...string) error {
	if out, err := r.cluster.MrctlCommand(ctx, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("mrctl %v: %w: %s", args, err, out)
	}
	return nil
}
