package topic

import (
	"fmt"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
)

// describeLeaderPreference returns a topic's leader preference with the number of leaders in each of its
// racks, or "" if the topic has none.
func describeLeaderPreference(desc *multiraftv1.DescribeResponse) string {
	text := usertext.Printable(desc.GetLeaderPreference())
	p, err := leadership.ParsePreference(desc.GetLeaderPreference())
	if err != nil {
		return text // empty, or the syntax of a later release
	}

	var racks []string
	rackOf := map[uint64]string{}
	for _, n := range desc.GetNodes() {
		rackOf[n.GetNodeId()] = n.GetRack()
		racks = append(racks, n.GetRack())
	}

	leaders := map[string]int{}
	for _, partition := range desc.GetPartitions() {
		leaders[rackOf[partition.GetLeader()]]++
	}

	var facts []string
	for _, rack := range p.Racks {
		switch {
		case !slices.Contains(racks, rack):
			facts = append(facts, fmt.Sprintf("no node is in %s, the racks are %q", usertext.Printable(rack),
				slices.Compact(slices.Sorted(slices.Values(racks)))))
		case leaders[rack] > 0 || p.Rank(rack) == 0:
			facts = append(facts, fmt.Sprintf("%d of %d leaders are in %s", leaders[rack], len(desc.GetPartitions()),
				usertext.Printable(rack)))
		}
	}
	return fmt.Sprintf("%s (%s)", text, strings.Join(facts, "; "))
}
