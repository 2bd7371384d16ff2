package upgrade

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// The first release with mirrors stored less about them. The current copier continues its mirror.
func TestFullStopKeepsMirror(t *testing.T) {
	source := startOldRelease(t, previousRelease, localcluster.Config{Dir: t.TempDir(), Nodes: 1})
	source.runMrctl("", "topic", "create", "orders", "--partitions", "1", "--replicas", "1")
	properties := filepath.Join(t.TempDir(), "source.properties")
	source.must(os.WriteFile(properties, []byte("bootstrap.servers="+source.kafkaAddrs[1]), 0o600))

	r := newUpgradeCluster(t, raftcore.FeatureMirror.Version())
	startCopier := func() *localcluster.Process {
		copier, err := localcluster.StartProcess(r.MrctlCommand(r.ctx, "mirror", "run", "--source", properties),
			filepath.Join(t.TempDir(), "copier.log"))
		r.must(err)
		return copier
	}

	source.runMrctl("first\n", "append", "orders")
	copier := startCopier()
	testkit.Eventually(t, "the old copier has caught up", func() bool {
		return regexp.MustCompile(`orders +following +1 +100%`).MatchString(r.runMrctl("", "mirror", "status"))
	})
	r.must(copier.Stop())

	r.upgradeWithFullStop()
	source.runMrctl("second\n", "append", "orders")
	copier = startCopier()
	testkit.Eventually(t, "the new copier has caught up", func() bool {
		return r.readTopic("orders") == "first\nsecond\n"
	})
	r.runMrctl("", "mirror", "promote", "--source", properties, "--all", "--quiet", "1s")
	r.must(copier.Stop())

	r.runMrctl("third\n", "append", "orders")
	if got := r.readTopic("orders"); got != "first\nsecond\nthird\n" {
		t.Errorf("read %q, want the records first, second and third", got)
	}
}
