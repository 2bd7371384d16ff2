package upgrade

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// The partition has one replica, so each move has a known sender, and only the receiver can serve
// the records afterwards.
func TestMoveBetweenOldAndNewNode(t *testing.T) {
	const oldNode, newNode, otherNewNode = 1, 2, 3
	r := newUpgradeCluster(t, previousRelease)
	r.runMrctl("", "topic", "create", "moved", "--partitions", "1", "--replicas", "1")

	p := &movedPartition{upgradeCluster: r}
	p.moveTo(oldNode)
	r.rollingRestart(thisBuild, newNode, otherNewNode)
	p.appendMoveAndVerify(oldNode, newNode)
	p.appendMoveAndVerify(newNode, oldNode)

	// The previous release must also be able to open a replica that this build has received.
	p.appendMoveAndVerify(oldNode, otherNewNode)
	p.appendMoveAndVerify(otherNewNode, newNode)
	r.rollingRestart(r.oldBinary, newNode)
	p.verify("after the rollback")

	r.rollingRestart(thisBuild, oldNode, newNode)
	r.finalize()
	p.appendMoveAndVerify(newNode, otherNewNode)
}

// movedPartition tracks what the only partition of the topic "moved" must hold.
type movedPartition struct {
	*upgradeCluster
	wantLines string
}

func (p *movedPartition) appendMoveAndVerify(from, to int) {
	p.t.Helper()

	// The index holds the small entry. The large ones are in the journal, and fill several chunks.
	for _, count := range []int{1, 3000} {
		var lines strings.Builder
		for range count {
			fmt.Fprintln(&lines, strings.Repeat(rand.Text(), min(count, 40)))
		}
		p.runMrctl(lines.String(), "append", "moved")
		p.wantLines += lines.String()
	}

	before := p.countSentSnapshots(from)
	p.moveTo(to)
	if p.countSentSnapshots(from) == before {
		p.t.Fatalf("node %d sent no snapshot for the move to node %d, want one", from, to)
	}
	p.verify(fmt.Sprintf("after the move from node %d to node %d", from, to))
}

func (p *movedPartition) moveTo(node int) {
	p.t.Helper()
	p.runMrctl("", "partition", "move", "moved", "0", "--to", fmt.Sprint(node))
	testkit.Eventually(p.t, fmt.Sprintf("node %d leads the partition", node), func() bool {
		leader, _, err := p.Leader(p.ctx, "moved", 0)
		p.must(err)
		return leader == node
	})
	p.must(p.WaitHealthy(p.ctx))
}

func (p *movedPartition) countSentSnapshots(node int) float64 {
	metrics, err := p.Metrics(p.ctx, node)
	p.must(err)
	return metrics["multiraft_transport_snapshots_sent_total"]
}

func (p *movedPartition) verify(stage string) {
	p.t.Helper()
	if got := p.runMrctl("", "read", "moved", "--from", "start", "--to", "end"); got != p.wantLines {
		p.t.Fatalf("%s: read %d bytes that differ from the %d appended bytes", stage, len(got), len(p.wantLines))
	}
}
