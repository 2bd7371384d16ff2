package dial

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// hangUntilDone simulates a DNS query that never gets a response.
func hangUntilDone(ctx context.Context) ([]netip.Addr, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func parseAsLookupResult(addr string) ([]netip.Addr, error) {
	return []netip.Addr{netip.MustParseAddr(addr)}, nil
}

var errNotFound = &net.DNSError{Err: "no such host", Name: "node-1", IsNotFound: true}

func TestLookupIgnoresHangingQueries(t *testing.T) {
	for what, r := range map[string]resolver{
		"about IPv6": func(ctx context.Context, network, host string) ([]netip.Addr, error) {
			if network == "ip4" && host == "node-1" {
				return parseAsLookupResult("127.0.0.1")
			}
			return hangUntilDone(ctx)
		},
		"about a search domain": func(ctx context.Context, network, host string) ([]netip.Addr, error) {
			switch {
			case host != "node-1.":
				return hangUntilDone(ctx)
			case network == "ip6":
				return nil, errNotFound
			}
			return parseAsLookupResult("127.0.0.1")
		},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), lookupTimeout/2)
				defer cancel()

				got, err := newDNSCache(r).lookupAddrs(ctx, "node-1")
				if err != nil || !slices.Equal(got, []string{"127.0.0.1"}) {
					t.Errorf("lookupAddrs(node-1) = %v, %v, want [127.0.0.1]", got, err)
				}

				// Let the hanging queries time out, so that their goroutines exit before the test
				// ends.
				<-time.After(lookupTimeout)
			})
		})
	}
}

func TestNXDOMAINSkipsFallbackQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newDNSCache(func(_ context.Context, _, host string) ([]netip.Addr, error) {
			if host == "node-1." {
				// The lookup must not get this far. The trailing dot skips the DNS search domains, and
				// that name belongs to an unrelated host.
				return parseAsLookupResult("127.0.0.66")
			}
			return nil, errNotFound
		})

		if got, err := n.lookupAddrs(t.Context(), "node-1"); !errors.Is(err, errNotFound) || got != nil {
			t.Errorf("lookupAddrs(node-1) = %v, %v, want no addresses and errNotFound", got, err)
		}
	})
}

func TestLookupPrefersTimeoutOverNotFound(t *testing.T) {
	slow := &net.DNSError{Err: "i/o timeout", Name: "node-1", IsTimeout: true}
	for _, c := range []struct {
		answers []queryResult
		want    error
	}{
		{[]queryResult{{1, nil, errNotFound}, {1, nil, slow}}, slow},
		{[]queryResult{{1, nil, errNotFound}, {1, nil, errNotFound}}, errNotFound},
		{[]queryResult{{0, nil, errNotFound}, {2, nil, slow}}, slow},
		{[]queryResult{{1, []netip.Addr{netip.MustParseAddr("127.0.0.1")}, nil}, {1, nil, slow}}, nil},
	} {
		l := &hostLookup{pendingIPFamilyCount: len(addressFamilies)}
		for _, a := range c.answers {
			l.addResult(a)
		}
		if err := l.resultError(); !errors.Is(err, c.want) || l.pendingIPFamilyCount != 0 {
			t.Errorf("after query results %v: resultError() = %v with %d IP families pending, want %v with 0",
				c.answers, err, l.pendingIPFamilyCount, c.want)
		}
	}
}

func TestLookupContinuesAfterCallerCancels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		respond := make(chan struct{})
		var queries atomic.Int64
		n := newDNSCache(func(ctx context.Context, _, _ string) ([]netip.Addr, error) {
			// Later queries hang, so only the canceled caller's query can supply the address.
			if queries.Add(1) > 1 {
				return hangUntilDone(t.Context())
			}

			select {
			case <-respond:
				return parseAsLookupResult("127.0.0.1")
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		})

		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		var failure *net.DNSError
		if _, err := n.lookupAddrs(canceled, "node-1"); !errors.As(err, &failure) || failure.Name != "node-1" {
			t.Fatalf("lookupAddrs with a canceled context = %v, want a DNSError for node-1", err)
		}

		synctest.Wait()
		if got := queries.Load(); got != 1 {
			t.Fatalf("lookupAddrs with a canceled context made %d DNS queries, want 1", got)
		}

		close(respond)
		synctest.Wait()
		if got, err := n.lookupAddrs(t.Context(), "node-1"); err != nil || len(got) != 1 {
			t.Errorf("lookupAddrs after the background lookup finished = %v, %v, want 1 address", got, err)
		}
	})
}

// The cache keeps returning a host name's last address while the resolver fails or does not
// respond. It discards the address on NXDOMAIN.
func TestLookupFallsBackToLastAddress(t *testing.T) {
	synctest.Test(t, testLookupFallsBackToLastAddress)
}

func testLookupFallsBackToLastAddress(t *testing.T) {
	var say atomic.Pointer[func(ctx context.Context) ([]netip.Addr, error)]
	answers := func(f func(ctx context.Context) ([]netip.Addr, error)) { say.Store(&f) }
	n := newDNSCache(func(ctx context.Context, _, _ string) ([]netip.Addr, error) { return (*say.Load())(ctx) })
	want := func(addr string, refusal error) {
		t.Helper()
		got, err := n.lookupAddrs(t.Context(), "node-1")
		if !errors.Is(err, refusal) || err == nil && !slices.Equal(got, []string{addr}) {
			t.Errorf("lookupAddrs(node-1) = %v, %v, want [%s], %v", got, err, addr, refusal)
		}
	}

	answers(func(context.Context) ([]netip.Addr, error) { return parseAsLookupResult("127.0.0.1") })
	want("127.0.0.1", nil)
	answers(func(context.Context) ([]netip.Addr, error) { return parseAsLookupResult("127.0.0.2") })
	want("127.0.0.2", nil)
	answers(func(context.Context) ([]netip.Addr, error) {
		return nil, &net.DNSError{Err: "server misbehaving", IsTemporary: true}
	})
	want("127.0.0.2", nil)
	answers(func(context.Context) ([]netip.Addr, error) { return nil, errNotFound })
	want("", errNotFound)

	silent, end := context.WithCancel(t.Context())
	answers(func(context.Context) ([]netip.Addr, error) { return hangUntilDone(silent) })
	want("127.0.0.2", nil)
	end()
}

func TestDNSCacheSizeIsLimited(t *testing.T) {
	n := newDNSCache(func(context.Context, string, string) ([]netip.Addr, error) {
		return parseAsLookupResult("127.0.0.1")
	})
	for i := range cacheEntriesMax + 100 {
		if _, err := n.lookupAddrs(t.Context(), fmt.Sprintf("node-%d", i)); err != nil {
			t.Fatal(err)
		}
	}

	if len(n.entries) > cacheEntriesMax {
		t.Errorf("DNS cache has %d entries, want at most %d", len(n.entries), cacheEntriesMax)
	}
}

func TestLookupSkipsDNSForIPAddress(t *testing.T) {
	n := newDNSCache(func(context.Context, string, string) ([]netip.Addr, error) {
		return nil, errors.New("unexpected DNS lookup")
	})
	for _, addr := range []string{"127.0.0.1", "::1", "fe80::1%eth0"} {
		if got, err := n.lookupAddrs(t.Context(), addr); err != nil || !slices.Equal(got, []string{addr}) {
			t.Errorf("lookupAddrs(%q) = %v, %v, want the same address", addr, got, err)
		}
	}
}

func TestLookupTimesOutWithContext(t *testing.T) {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0") // a DNS server that never responds
	must(t, err)
	defer func() { must(t, conn.Close()) }()

	silent := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "udp", conn.LocalAddr().String())
	}}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()

	var failure *net.DNSError
	if _, err := newDNSCache(silent.LookupNetIP).lookupAddrs(ctx, "node-1.test"); !errors.As(err, &failure) ||
		!failure.Timeout() {
		t.Errorf("lookupAddrs with an unresponsive DNS server = %v, want a DNS timeout", err)
	}
}
