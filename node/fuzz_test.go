package node

import (
	"errors"
	"maps"
	"net"
	"strconv"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
)

// FuzzParseBootstrap checks that a parsed --bootstrap list can be formatted canonically, and that
// the result parses to the same list. Nodes rely on the canonical form, because they compare hashes
// of their lists during bootstrap. The test also validates a Config with the list.
func FuzzParseBootstrap(f *testing.F) {
	for _, s := range []string{
		"1=127.0.0.1:7081,2=127.0.0.1:7082,3=127.0.0.1:7083", "2=b:1,1=a:1", "1=a:1", "1=[::1]:1", "01=a:1", "", ",",
		"1=a:1,", "1=a:1,1=b:1", "0=a:1", "1", "=a:1",
		"1=a=b:1", "4294967296=a:1", "4294967295=a:1", "1=a:1, 2=b:1",
		"-1=a:1", "1=a:70000", "1=:1,2=:1", "1=a:1,2=b:1,3=c:1,4=d:1,5=e:1,6=f:1",
	} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, s string) {
		set, err := ParseBootstrap(s)
		if err != nil {
			if set != nil || err.Error() == "" {
				t.Errorf("ParseBootstrap(%q) = %v, %v, want a nil list and an error with text", s, set, err)
			}
			return
		}

		canonical := FormatBootstrap(set)
		again, err := ParseBootstrap(canonical)
		if err != nil || !maps.Equal(again, set) || FormatBootstrap(again) != canonical {
			t.Errorf("ParseBootstrap(%q) = %v, but its canonical form %q parses as %v, %v, want the same list",
				s, set, canonical, again, err)
		}
		if len(set) == 0 || set[0] != "" {
			t.Errorf("ParseBootstrap(%q) = %v, want a non-empty list without node 0", s, set)
		}

		for id, addr := range set {
			checkBootstrapConfig(t, Config{
				ID:         id,
				DataDir:    "d",
				ClientAddr: "127.0.0.1:0",
				PeerAddr:   addr,
				Insecure:   true,
				Bootstrap:  set,
			})
			break
		}
	})
}

// checkBootstrapConfig checks the result of c.Validate. An error must be a *UsageError. If there is
// no error, the --bootstrap list must have valid, distinct addresses.
func checkBootstrapConfig(t *testing.T, c Config) {
	if err := c.Validate(); err != nil {
		var usage *UsageError
		if !errors.As(err, &usage) || len(usage.Faults) == 0 {
			t.Errorf("Validate(bootstrap list %v) = %v, want a UsageError that lists the faults", c.Bootstrap, err)
		}
		return
	}

	if len(c.Bootstrap) > bootstrapNodesMax {
		t.Errorf("Validate() accepted %d bootstrap nodes, want at most %d", len(c.Bootstrap), bootstrapNodesMax)
	}

	byAddr := map[string]raftcore.NodeID{}
	for id, addr := range c.Bootstrap {
		_, port, err := net.SplitHostPort(addr)
		if n, bad := strconv.Atoi(port); err != nil || bad != nil || n > 65535 {
			t.Errorf("Validate() accepted node %d at the invalid address %q, want an error", id, addr)
		}
		if other, twice := byAddr[addr]; twice {
			t.Errorf("Validate() accepted nodes %d and %d at the same address %q, want an error", id, other, addr)
		}
		byAddr[addr] = id
	}
}
