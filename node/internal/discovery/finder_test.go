package discovery

import (
	"context"
	"maps"
	"testing"
)

// fixture is a Finder on node 1 of a cluster in which node 2 has moved from "old" to "new".
type fixture struct {
	*Finder
	recorded  map[uint64]string
	listeners map[string]uint64 // the node that responds at each address
}

func newFixture() *fixture {
	f := &fixture{recorded: map[uint64]string{2: "old", 3: "three"}, listeners: map[string]uint64{"new": 2, "three": 3}}
	f.Finder = NewFinder(
		func() map[uint64]string { return f.recorded },
		func(_ context.Context, addr string) uint64 { return f.listeners[addr] })
	return f
}

func (f *fixture) assertAddrs(t *testing.T, want map[uint64]string) {
	t.Helper()
	if got := f.PeerAddrs(); !maps.Equal(got, want) {
		t.Errorf("PeerAddrs() = %v, want %v", got, want)
	}
}

func (f *fixture) findNode2(t *testing.T) {
	t.Helper()
	if id, moved := f.Probe(t.Context(), "new"); id != 2 || !moved {
		t.Fatalf("Probe returned node %d, moved %v; want node 2 to have moved", id, moved)
	}
	f.assertAddrs(t, map[uint64]string{2: "new", 3: "three"})
}

func TestProbeIgnoresAddressesThatAreNotNeeded(t *testing.T) {
	for name, node := range map[string]uint64{
		"nothing responds":                     0,
		"a node that is not a member responds": 9,
		"a load balancer reaches node 3":       3,
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture()
			f.listeners["other"] = node
			if id, moved := f.Probe(t.Context(), "other"); moved {
				t.Errorf("Probe() reported that node %d moved, want no move", id)
			}
			f.assertAddrs(t, map[uint64]string{2: "old", 3: "three"})
		})
	}
}

func TestNewAddressSurvivesPruneAndFailedProbe(t *testing.T) {
	f := newFixture()
	f.findNode2(t)
	delete(f.listeners, "new") // the node is too slow to respond to probes
	f.Probe(t.Context(), "new")
	f.Prune(t.Context())
	f.assertAddrs(t, map[uint64]string{2: "new", 3: "three"})
}

func TestNewAddressIsReplacedOnlyWhenItStopsWorking(t *testing.T) {
	f := newFixture()
	f.findNode2(t)
	f.listeners["other"] = 2
	f.Probe(t.Context(), "other")
	f.assertAddrs(t, map[uint64]string{2: "new", 3: "three"})
	delete(f.listeners, "new")
	f.Probe(t.Context(), "other")
	f.assertAddrs(t, map[uint64]string{2: "other", 3: "three"})
}

func TestPruneRestoresRecordedAddressThatResponds(t *testing.T) {
	f := newFixture()
	f.findNode2(t)
	f.listeners["old"] = 2
	f.Prune(t.Context())
	f.assertAddrs(t, map[uint64]string{2: "old", 3: "three"})
}

func TestMetadataChangeOverridesNewAddress(t *testing.T) {
	for name, recorded := range map[string]map[uint64]string{
		"the node registered an address": {2: "registered", 3: "three"},
		"the node was removed":           {3: "three"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture()
			f.findNode2(t)
			f.recorded = recorded
			f.assertAddrs(t, recorded)
			f.Prune(t.Context())
			if len(f.changes) != 0 {
				t.Errorf("Prune() kept the address changes %v, want none", f.changes)
			}
		})
	}
}
