package upgrade

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// Groups and distinguished names apply only after the upgrade is finalized. No step may accept a deny
// for a group and then ignore it.
func TestNewPrincipalsNeedFinalize(t *testing.T) {
	from := lastReleaseWithout(raftcore.FeatureGroupPrincipals)
	t.Run(from.binDirName(), func(t *testing.T) {
		start := func(nodes int) *upgradeCluster {
			return startOldRelease(t, from, localcluster.Config{Dir: t.TempDir(), Nodes: nodes}, 2*time.Minute)
		}
		r, old := start(3), start(1)
		r.runMrctl("", "user", "create", "ada", "--generate")
		r.runMrctl("", "acl", "allow", "User:*", "read", "topic:t")
		r.must(r.earlierMrctl("acl", "deny", "User:CN=eve, O=Shop", "read", "topic:t").Run())

		r.rollingRestart("", 1)
		r.verifyGroupsAreRefused()
		r.rollingRestart("", 2, 3)
		r.verifyGroupsAreRefused()

		const pending = "will begin to apply after mrctl cluster finalize"
		if health := r.runMrctl("", "cluster", "health"); !strings.Contains(health, pending) ||
			!strings.Contains(health, "CN=eve") {
			t.Errorf("cluster health before finalizing printed:\n%swant a note on the ACL for CN=eve", health)
		}
		explain := []string{"acl", "explain", "User:CN=eve,O=Shop", "read", "topic:t"}
		r.runMrctl("", explain...)

		// The cluster can still be rolled back, so the earlier release must be able to restore its backup.
		before := filepath.Join(t.TempDir(), "backup")
		r.runMrctl("", "backup", before)
		r.must(old.earlierMrctl("restore", before).Run())

		r.runMrctl("", "cluster", "finalize")
		testkit.Eventually(t, "the stored ACL denies the certificate", func() bool {
			out, err := r.MrctlCommand(r.ctx, explain...).CombinedOutput()
			return err != nil && strings.Contains(string(out), "denied by the ACL")
		})
		if health := r.runMrctl("", "cluster", "health"); strings.Contains(health, pending) {
			t.Errorf("cluster health after finalizing printed:\n%swant no note on pending ACLs", health)
		}
		r.verifyBackupIsRefusedBy(old, "ACLs for distinguished names")

		r.runMrctl("", "user", "groups", "ada", "contractors")
		if result := r.createGroupACLWithKafka(); result.ErrorCode != 0 {
			t.Errorf("CreateAcls(a group) after finalizing = %+v, want success", result)
		}
		r.wantFailure(r.MrctlCommand(r.ctx, "acl", "explain", "User:ada", "read", "topic:t"), "Group:contractors")
		r.verifyBackupIsRefusedBy(old, "groups of users")
	})
}

func (r *upgradeCluster) earlierMrctl(args ...string) *exec.Cmd {
	cmd := r.MrctlCommand(r.ctx, args...)
	cmd.Path = filepath.Join(filepath.Dir(r.oldBinary), "mrctl")
	return cmd
}

func (r *upgradeCluster) wantFailure(cmd *exec.Cmd, texts ...string) {
	r.t.Helper()
	out, err := cmd.CombinedOutput()
	for _, text := range texts {
		if err == nil || !strings.Contains(string(out), text) {
			r.t.Errorf("%v = %v, want a failure with %q:\n%s", cmd.Args, err, text, out)
		}
	}
}

// verifyGroupsAreRefused sends its requests to node 1, which must run this build.
func (r *upgradeCluster) verifyGroupsAreRefused() {
	r.t.Helper()
	for _, line := range []string{"acl deny Group:contractors read topic:t", "user groups ada contractors"} {
		r.wantFailure(r.Command(r.ctx, "mrctl", append(strings.Fields(line), "--addr", r.ClientAddr(1))...),
			"UPGRADE_INCOMPLETE", "an earlier release would ignore", "so using groups requires",
			"mrctl cluster finalize")
	}

	result := r.createGroupACLWithKafka()
	if result.ErrorCode == 0 || !strings.Contains(*result.ErrorMessage, "would ignore a group's deny ACLs") {
		r.t.Errorf("CreateAcls(a group) before finalizing = %+v, want an error with the reason", result)
	}
}

func (r *upgradeCluster) createGroupACLWithKafka() kmsg.CreateACLsResponseResult {
	r.t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.kafkaAddrs[1]))
	r.must(err)
	defer cl.Close()

	req := kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{
		ResourceType:        kmsg.ACLResourceTypeTopic,
		ResourceName:        "t",
		ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal:           "Group:contractors",
		Host:                "*",
		Operation:           kmsg.ACLOperationRead,
		PermissionType:      kmsg.ACLPermissionTypeDeny,
	}}}
	resp, err := req.RequestWith(r.ctx, cl.SeedBrokers()[0])
	r.must(err)
	return resp.Results[0]
}

// verifyBackupIsRefusedBy checks that neither release's mrctl restores a new backup to an older cluster.
func (r *upgradeCluster) verifyBackupIsRefusedBy(old *upgradeCluster, feature string) {
	r.t.Helper()
	dir := filepath.Join(r.t.TempDir(), "backup")
	r.runMrctl("", "backup", dir)
	r.wantFailure(old.earlierMrctl("restore", dir, "--users", "add"), "use a newer mrctl")
	r.wantFailure(old.MrctlCommand(r.ctx, "restore", dir, "--users", "add"), feature+" require cluster version 11")
}
