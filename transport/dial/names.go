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
	lookupTimeout   = 30 * time.Second       // of one question; the system's resolver gives up sooner
	familiesDelay   = 250 * time.Millisecond // until each family is asked about by itself
	searchDelay     = time.Second            // from then on, until the name is asked about without search domains
	otherFamilyWait = 50 * time.Millisecond  // that the first part with an answer gives the others
	freshWait       = time.Second            // for an answer about a name that was found before
	namesMax        = 1024                   // remembered
)

// names finds the addresses of names. Resolvers are slow in ways that concern nobody who connects: the answer about IPv6
// never comes though that about IPv4 is there, or one of the search domains belongs to a server that is gone. And an attempt
// to connect may be shorter than a slow answer takes. So
//
//   - a question goes on when who asked it has left, and the next attempt gets its answer;
//   - after familiesDelay each family is asked about by itself, and the first addresses count;
//   - after searchDelay the name is asked about without search domains, as the system's resolver does when it has given
//     them up. Not sooner: the name may be somebody else's there;
//   - a name that was found before is where it was, as long as there is no answer. That it is nowhere is one.
type names struct {
	resolve resolver
	mu      sync.Mutex
	known   map[string]*name
}

// name is what is known of one. Guarded by names.mu.
type name struct {
	found []string // where it was last; nil = it never was anywhere
	asked *question
}

// question is one lookup. Its answer is valid when done is closed.
type question struct {
	done  chan struct{}
	found []string
	err   error
}

func newNames(r resolver) *names { return &names{resolve: r, known: map[string]*name{}} }

// theNames are those of the whole process, as the system's resolver is.
var theNames = newNames(func(ctx context.Context, network, host string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, network, host)
})

// find returns the addresses of a host.
func (n *names) find(ctx context.Context, host string) ([]string, error) {
	if _, err := netip.ParseAddr(host); err == nil {
		return []string{host}, nil
	}
	q, before := n.ask(host)
	var late <-chan time.Time
	if before != nil {
		t := time.NewTimer(freshWait)
		defer t.Stop()
		late = t.C
	}
	select {
	case <-q.done:
	case <-late:
		return before, nil
	case <-ctx.Done():
		return nil, &net.DNSError{Err: "stopped waiting for a DNS response", Name: host, IsTimeout: errors.Is(ctx.Err(), context.DeadlineExceeded), IsTemporary: true}
	}
	if q.err != nil && before != nil && !isNowhere(q.err) {
		return before, nil
	}
	return q.found, q.err
}

// ask begins a question, unless there is one, and returns where the name was before.
func (n *names) ask(host string) (*question, []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	k := n.known[host]
	if k == nil {
		n.forget()
		k = new(name)
		n.known[host] = k
	}
	if k.asked == nil {
		q := &question{done: make(chan struct{})}
		k.asked = q
		go func() {
			q.found, q.err = n.resolve.ask(host)
			n.answered(k, q)
		}()
	}
	return k.asked, k.found
}

func (n *names) answered(k *name, q *question) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if k.asked = nil; q.err == nil {
		k.found = q.found
	}
	close(q.done)
}

// forget drops a name when there are too many, whichever. n.mu is held.
func (n *names) forget() {
	for host, k := range n.known {
		if len(n.known) < namesMax {
			return
		}
		if k.asked == nil {
			delete(n.known, host)
		}
	}
}
