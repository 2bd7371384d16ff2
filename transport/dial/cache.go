package dial

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// lookupTimeout limits one DNS lookup. The system resolver normally gives up sooner.
	lookupTimeout = 30 * time.Second
	// separateIPv4IPv6QueryDelay is how long a combined IPv4 and IPv6 DNS query may run before a
	// separate query is started for each address family.
	separateIPv4IPv6QueryDelay = 250 * time.Millisecond
	// skipSearchDomainsDelay is how long after separateIPv4IPv6QueryDelay a slow lookup starts one
	// more kind of query: for the host name as given, without DNS search domains.
	skipSearchDomainsDelay = time.Second
	// additionalAddrsWaitMax is how long to wait for more addresses after the first ones arrive.
	additionalAddrsWaitMax = 50 * time.Millisecond
	// cacheFallbackDelay is how long to wait for DNS before falling back to the cached addresses.
	cacheFallbackDelay = time.Second
	cacheEntriesMax    = 1024 // host names in the cache
)

// dnsCache resolves host names and works around slow resolvers. An IPv6 query may hang although the
// IPv4 result is available, or the server of a search domain may be down. A slow lookup may also
// outlast a connection attempt. Therefore:
//
//   - A lookup continues after its caller gives up, and the next attempt uses its result.
//   - After separateIPv4IPv6QueryDelay, IPv4 and IPv6 are queried separately, and the addresses
//     that arrive first are used.
//   - After a further skipSearchDomainsDelay, the name is also queried without search domains,
//     which is the system resolver's last resort too. Doing so sooner could return an unrelated
//     host with the same name.
//   - If DNS fails or is slow, the last known addresses are used. If DNS responds that the name
//     does not exist, that error is returned instead.
type dnsCache struct {
	resolve resolver
	mu      sync.Mutex
	entries map[string]*cacheEntry
}

// cacheEntry is the cached state of one host name. It is guarded by dnsCache.mu.
type cacheEntry struct {
	addrs            []string // last known addresses; nil if the name never resolved
	lookupInProgress *pendingLookup
}

// pendingLookup is a lookup that several callers can wait for. Its result is valid after done is
// closed.
type pendingLookup struct {
	done  chan struct{}
	addrs []string
	err   error
}

func newDNSCache(r resolver) *dnsCache {
	return &dnsCache{resolve: r, entries: map[string]*cacheEntry{}}
}

// sharedDNSCache is shared by the whole process, like the system resolver.
var sharedDNSCache = newDNSCache(func(ctx context.Context, network, host string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, network, host)
})

// lookupAddrs returns the IP addresses of host. An IP address is returned without a lookup.
func (n *dnsCache) lookupAddrs(ctx context.Context, host string) ([]string, error) {
	if _, err := netip.ParseAddr(host); err == nil {
		return []string{host}, nil
	}

	q, cached := n.startLookup(host)
	var fallback <-chan time.Time
	if cached != nil {
		t := time.NewTimer(cacheFallbackDelay)
		defer t.Stop()
		fallback = t.C
	}

	select {
	case <-q.done:
	case <-fallback:
		return cached, nil
	case <-ctx.Done():
		return nil, &net.DNSError{
			Err:         "stopped waiting for a DNS response",
			Name:        host,
			IsTimeout:   errors.Is(ctx.Err(), context.DeadlineExceeded),
			IsTemporary: true,
		}
	}

	if q.err != nil && cached != nil && !isNotFound(q.err) {
		return cached, nil
	}
	return q.addrs, q.err
}

// startLookup starts a DNS lookup of host, unless one is already in progress. It returns the lookup
// in progress and the cached addresses of host.
func (n *dnsCache) startLookup(host string) (*pendingLookup, []string) {
	n.mu.Lock()
	defer n.mu.Unlock()

	k := n.entries[host]
	if k == nil {
		n.evictEntriesIfFull()
		k = new(cacheEntry)
		n.entries[host] = k
	}

	if k.lookupInProgress == nil {
		q := &pendingLookup{done: make(chan struct{})}
		k.lookupInProgress = q
		go func() {
			q.addrs, q.err = n.resolve.lookupHost(host)
			n.finishLookup(k, q)
		}()
	}

	return k.lookupInProgress, k.addrs
}

func (n *dnsCache) finishLookup(k *cacheEntry, q *pendingLookup) {
	n.mu.Lock()
	defer n.mu.Unlock()
	k.lookupInProgress = nil
	if q.err == nil {
		k.addrs = q.addrs
	}
	close(q.done)
}

// evictEntriesIfFull removes arbitrary entries until the cache has space for a new one. It keeps
// the entries that have a lookup in progress. n.mu must be held.
func (n *dnsCache) evictEntriesIfFull() {
	for host, k := range n.entries {
		if len(n.entries) < cacheEntriesMax {
			return
		}
		if k.lookupInProgress == nil {
			delete(n.entries, host)
		}
	}
}
