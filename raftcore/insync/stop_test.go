package insync

import (
	"fmt"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func TestFindShortages(t *testing.T) {
	type ids = []raftcore.NodeID
	type states = map[raftcore.NodeID]Voter

	const critical = multiraftv1.DiskSpace_DISK_SPACE_SHORT
	lagging := Voter{Responds: true, Runs: true}
	full := Voter{Responds: true, Runs: true, Disk: critical}
	three := ids{1, 2, 3}

	for _, test := range []struct {
		name      string
		stop      Stop
		unhealthy states
		want      string
	}{
		{"healthy", Stop{Voters: three}, nil, "[]"},
		{"two voters", Stop{Voters: ids{1, 2}}, nil, "[{[1 2] [2]}]"},
		{"not a voter", Stop{Voters: ids{2, 3, 4}}, states{2: {}, 3: {}}, "[]"},
		{"lagging", Stop{Voters: three}, states{2: lagging}, "[{[1 2 3] [3]}]"},
		{"leaving", Stop{Voters: three}, states{2: {true, true, true, true, 0}}, "[{[1 2 3] [3]}]"},
		{"one full disk", Stop{Voters: three}, states{2: full}, "[{[1 2 3] [3]}]"},
		{"both disks full", Stop{Voters: three}, states{1: full, 2: full}, "[]"},
		{"outgoing set", Stop{Voters: ids{2, 3, 4}, Outgoing: ids{1, 2, 5}}, states{5: {}}, "[{[1 2 5] [2]}]"},
		{"future voter lags", Stop{Voters: three, Desired: ids{1, 2, 4}}, states{4: lagging}, "[]"},
		{"future voter is down", Stop{Voters: three, Desired: ids{1, 2, 4}}, states{4: {}}, "[{[1 2 4] [2]}]"},
	} {
		test.stop.Nodes = ids{1}
		test.stop.Describe = func(n raftcore.NodeID) Voter {
			if v, ok := test.unhealthy[n]; ok {
				return v
			}
			return Voter{Responds: true, Runs: true, IsCaughtUp: true}
		}

		if got := fmt.Sprint(test.stop.FindShortages()); got != test.want {
			t.Errorf("%s: FindShortages() = %s, want %s", test.name, got, test.want)
		}
	}
}
