package upgrade

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const (
	mirrorTestTimeout = 5 * time.Minute
	mirroredValues    = "first\nsecond\n"
)

// startMirrorSource starts a node of release 8, and returns it with its client properties file. Its
// topic "orders" has mirroredValues at the offsets 0 and 4, and ends at offset 6.
func startMirrorSource(t *testing.T) (source *upgradeCluster, properties string) {
	r := startOldRelease(t, release{clusterVersion: 8}, localcluster.Config{Dir: t.TempDir(), Nodes: 1},
		mirrorTestTimeout)
	r.runMrctl("", "topic", "create", "orders", "--partitions", "1", "--replicas", "1")
	r.runMrctl("", "acl", "allow", "User:shop", "read", "topic:orders")

	producer, err := kgo.NewClient(kgo.SeedBrokers(r.kafkaAddrs[1]), kgo.TransactionalID("shop"))
	r.must(err)
	defer producer.Close()

	for _, value := range []string{"first", "aborted", "second"} {
		r.must(producer.BeginTransaction())
		r.must(producer.ProduceSync(r.ctx, &kgo.Record{Topic: "orders", Value: []byte(value)}).FirstErr())
		r.must(producer.EndTransaction(r.ctx, value != "aborted"))
	}

	properties = filepath.Join(t.TempDir(), "source.properties")
	r.must(os.WriteFile(properties, []byte("bootstrap.servers="+r.kafkaAddrs[1]), 0o600))
	return r, properties
}

// tryMrctl runs a binary against one node, with one line as input, and returns all its output.
func (r *upgradeCluster) tryMrctl(binary string, node int, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(r.ctx, 20*time.Second)
	defer cancel()

	cmd := r.Command(ctx, binary, append([]string{"--addr", r.ClientAddr(node)}, args...)...)
	cmd.Stdin = strings.NewReader("rejected\n")
	out, err := cmd.CombinedOutput()
	if ctx.Err() != nil {
		r.t.Errorf("%s %v did not exit: %s", binary, args, out)
	}
	return string(out), err
}

func (r *upgradeCluster) verifyMirrorIsRejected(stage, properties string, nodes ...int) {
	r.t.Helper()
	for _, node := range nodes {
		for _, args := range [][]string{
			{"mirror", "status"},
			{"mirror", "check", "--source", properties},
			{"mirror", "acls", "--source", properties},
			{"mirror", "run", "--source", properties},
			{"mirror", "promote", "--source", properties, "--all"},
			{"mirror", "promote", "--force", "--all"},
			{"mirror", "back", "--source", properties, "--all"},
			{"append", "events", "--partition", "0", "--at", "0"},
		} {
			out, err := r.tryMrctl("mrctl", node, args...)
			if err == nil || !strings.Contains(out, "cluster finalize") {
				r.t.Errorf("%s: mrctl %v on node %d = %v, want a failure that mentions cluster finalize:\n%s",
					stage, args, node, err, out)
			}
		}
	}
}

func TestMirrorRequiresFinalize(t *testing.T) {
	for _, from := range releasesWithout(raftcore.FeatureMirror) {
		t.Run(from.binDirName(), func(t *testing.T) {
			source, properties := startMirrorSource(t)
			r := startOldRelease(t, from, localcluster.Config{Dir: t.TempDir(), Nodes: 3}, mirrorTestTimeout)
			r.runMrctl("", "topic", "create", "events", "--partitions", "1", "--replicas", "3")

			r.verifyMirrorIsRejected("old nodes", properties, 1)
			r.rollingRestart("", 1)
			r.verifyMirrorIsRejected("one new node", properties, 1, 2)
			r.rollingRestart("", 2)
			r.verifyMirrorIsRejected("one old node", properties, 1, 3)
			r.rollingRestart("", 3)
			r.verifyMirrorIsRejected("new nodes", properties, 1)

			r.runMrctl("", "cluster", "finalize")
			r.must(r.WaitHealthy(r.ctx))
			lists := r.runMrctl("", "topic", "list") + r.runMrctl("", "acl", "list")
			if strings.Contains(lists, "orders") {
				t.Fatalf("a rejected command has copied a topic or an ACL:\n%s", lists)
			}

			r.runMrctl("accepted\n", "append", "events", "--partition", "0", "--at", "0")
			r.verifyOldAndNewMrctlRead("events", "accepted\n")
			r.migrateAndGoBack(source, properties)
		})
	}
}

// The copier of release 9 keeps running through the upgrade. Each mrctl promotes one of its topics,
// and the new one also does so before the upgrade.
func TestMirrorOfRelease9SurvivesUpgrade(t *testing.T) {
	source, properties := startMirrorSource(t)
	for _, topic := range []string{"early", "late"} {
		source.runMrctl("", "topic", "create", topic, "--partitions", "1", "--replicas", "1")
	}

	r := startOldRelease(t, release{clusterVersion: 9}, localcluster.Config{Dir: t.TempDir(), Nodes: 3},
		mirrorTestTimeout)
	addrs := strings.Join([]string{r.ClientAddr(1), r.ClientAddr(2), r.ClientAddr(3)}, ",")
	copier, err := localcluster.StartProcess(r.Command(r.ctx, filepath.Join("v9", "mrctl"), "--addr", addrs,
		"mirror", "run", "--source", properties), filepath.Join(t.TempDir(), "copier.log"))
	r.must(err)
	defer func() { r.must(copier.Stop()) }()

	awaitStatus := func(pattern string) {
		testkit.Eventually(t, "the status matches "+pattern, func() bool {
			return regexp.MustCompile(pattern).MatchString(r.runMrctl("", "mirror", "status"))
		})
	}
	awaitStatus(`orders +following +1 +100%`)
	r.runMrctl("", "mirror", "promote", "--source", properties, "early", "--quiet", "1s")
	if out, _ := r.tryMrctl("mrctl", 1, "mirror", "resync", "early", "--source", properties); !strings.Contains(
		out, "cluster finalize") {
		t.Errorf("mirror resync at version 9 printed %q, want the advice to finalize", out)
	}

	r.rollingRestart("", 1, 2, 3)
	r.runMrctl("", "cluster", "finalize")
	source.runMrctl("", "topic", "alter", "late", "--partitions", "2")
	awaitStatus(`late +following +2 +100%`)

	r.runOldMrctl("", "mirror", "promote", "--source", properties, "late", "--quiet", "1s")
	r.runMrctl("", "mirror", "promote", "--source", properties, "--all", "--quiet", "1s")
	r.runMrctl("third\n", "append", "orders")
	r.verifyOldAndNewMrctlRead("orders", mirroredValues+"third\n")
}

func (r *upgradeCluster) migrateAndGoBack(source *upgradeCluster, properties string) {
	r.runMrctl("", "mirror", "check", "--source", properties)
	r.runMrctl("", "mirror", "acls", "--source", properties)
	if acls := r.runMrctl("", "acl", "list"); !strings.Contains(acls, "orders") {
		r.t.Errorf("mrctl mirror acls has not copied the ACL:\n%s", acls)
	}

	log := filepath.Join(r.t.TempDir(), "copier.log")
	copier, err := localcluster.StartProcess(r.MrctlCommand(r.ctx, "mirror", "run", "--source", properties), log)
	r.must(err)
	testkit.Eventually(r.t, "the records are copied", func() error {
		out, err := r.MrctlCommand(r.ctx, "read", "orders").Output()
		if string(out) != mirroredValues {
			return fmt.Errorf("read %q, %v; the copier's log:\n%s", out, err, localcluster.ReadLogTail(log))
		}
		return err
	})

	r.runMrctl("", "mirror", "status")
	r.verifyOldMrctlOnMirror()
	r.runMrctl("", "mirror", "promote", "--source", properties, "--all", "--quiet", "1s")
	r.must(copier.Stop())

	r.runMrctl("third\n", "append", "orders", "--partition", "0", "--at", "6")
	r.runOldMrctl("fourth\n", "append", "orders")
	r.runMrctl("", "mirror", "back", "--source", properties, "--all")
	source.verifyOldAndNewMrctlRead("orders", mirroredValues+"third\nfourth\n")
}

// verifyOldMrctlOnMirror checks that the earlier mrctl cannot write to the following topic. Release
// 8 must read it correctly. Earlier releases do not support gaps, and must get a clear error.
func (r *upgradeCluster) verifyOldMrctlOnMirror() {
	oldMrctl := filepath.Join(r.oldRelease.binDirName(), "mrctl")
	wantFailure := func(text string, args ...string) {
		out, err := r.tryMrctl(oldMrctl, 1, args...)
		if err == nil || !strings.Contains(out, text) {
			r.t.Errorf("old mrctl %v = %v, want a failure with %q:\n%s", args, err, text, out)
		}
	}

	wantFailure("mirror promote", "append", "orders", "--timeout", "2s")
	dir := filepath.Join(r.t.TempDir(), "backup")
	if r.oldRelease.clusterVersion < 8 {
		wantFailure("Upgrade the client", "read", "orders")
		wantFailure("Upgrade the client", "backup", dir, "--topic", "orders")
		return
	}

	r.verifyOldAndNewMrctlRead("orders", mirroredValues)
	r.runOldMrctl("", "backup", dir, "--topic", "orders")
	r.runOldMrctl("", "restore", dir, "--topic", "orders", "--as", "restored")
	r.verifyOldAndNewMrctlRead("restored", mirroredValues)
}
