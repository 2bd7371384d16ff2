package dial

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"time"
)

// resolver looks up the IP addresses of a host, like net.Resolver.LookupNetIP.
type resolver func(ctx context.Context, network, host string) ([]netip.Addr, error)

// addressFamilies lists the IP address families by their network names.
var addressFamilies = []string{"ip4", "ip6"}

// hostLookup is the resolution of one host name, which may take several concurrent queries.
type hostLookup struct {
	ctx                  context.Context
	resolve              resolver
	results              chan queryResult // buffered for all queries, so that none blocks
	pendingIPFamilyCount int              // address families (IPv4, IPv6) that have no result yet
	foundAddrs           []netip.Addr
	failures             []error
}

// queryResult is the result of one of the DNS queries that a hostLookup makes.
type queryResult struct {
	// completedIPFamilyCount is the number of address families (IPv4, IPv6) that the lookup no
	// longer has to wait for after this result. It is 2 for the query of both families, and 1 for a
	// query of one family. It is 0 for a query without DNS search domains, because the regular
	// query may still find addresses.
	completedIPFamilyCount int
	foundAddrs             []netip.Addr
	err                    error
}

// lookupHost resolves host. If the first query is slow, it also queries IPv4 and IPv6 separately,
// and later queries the name without search domains.
func (r resolver) lookupHost(host string) ([]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()

	l := &hostLookup{
		ctx:                  ctx,
		resolve:              r,
		results:              make(chan queryResult, 1+2*len(addressFamilies)),
		pendingIPFamilyCount: len(addressFamilies),
	}

	l.startQuery("ip", host, len(addressFamilies))
	splitFamilies := time.After(separateIPv4IPv6QueryDelay)
	skipSearchDomains := time.After(separateIPv4IPv6QueryDelay + skipSearchDomainsDelay)
	var graceOver <-chan time.Time

	for l.pendingIPFamilyCount > 0 {
		select {
		case a := <-l.results:
			l.addResult(a)
			if graceOver == nil && len(l.foundAddrs) > 0 {
				graceOver = time.After(additionalAddrsWaitMax)
			}
		case <-splitFamilies:
			l.queryEachFamily(host, 1)
		case <-skipSearchDomains:
			l.queryEachFamily(strings.TrimSuffix(host, ".")+".", 0)
		case <-graceOver:
			return uniqueAddrStrings(l.foundAddrs), nil
		}
	}

	return uniqueAddrStrings(l.foundAddrs), l.resultError()
}

func (l *hostLookup) startQuery(network, host string, completedFamilies int) {
	go func() {
		found, err := l.resolve(l.ctx, network, host)
		l.results <- queryResult{completedFamilies, found, err}
	}()
}

func (l *hostLookup) queryEachFamily(host string, completedFamilies int) {
	for _, family := range addressFamilies {
		l.startQuery(family, host, completedFamilies)
	}
}

func (l *hostLookup) addResult(a queryResult) {
	l.pendingIPFamilyCount -= a.completedIPFamilyCount
	l.foundAddrs = append(l.foundAddrs, a.foundAddrs...)
	if a.err != nil && a.completedIPFamilyCount > 0 {
		l.failures = append(l.failures, a.err)
	}
}

// resultError returns nil if the lookup found an address. If any query failed for a reason other
// than "not found", such as a timeout, it returns that error. A "not found" result therefore means
// that the name really does not exist.
func (l *hostLookup) resultError() error {
	if len(l.foundAddrs) > 0 {
		return nil
	}

	for _, err := range l.failures {
		if !isNotFound(err) {
			return err
		}
	}
	return errors.Join(l.failures...)
}

func isNotFound(err error) bool {
	var failure *net.DNSError
	return errors.As(err, &failure) && failure.IsNotFound
}

// uniqueAddrStrings formats the addresses for dialing and removes duplicates.
func uniqueAddrStrings(found []netip.Addr) (all []string) {
	seen := map[netip.Addr]bool{}
	for _, a := range found {
		a = a.Unmap()
		if !seen[a] {
			seen[a] = true
			all = append(all, a.String())
		}
	}
	return all
}
