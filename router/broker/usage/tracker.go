package usage

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/router/access"
)

const (
	// windowTime is the length of a window. A report covers the current and the previous one.
	windowTime = 5 * time.Second
	// clientsMax bounds the clients of a window. Further client IDs are summed by user, for as many
	// users again. Further users are summed too.
	clientsMax = 1024
	// examplesMax bounds the hosts and the libraries of a client.
	examplesMax = 4
)

// Sample is a request, or a part of its work.
type Sample struct {
	Request           string // the name of a request type; empty if the sample is not a request
	BytesIn, BytesOut int
	Errors            int
	Time              time.Duration // request time
	throttle          time.Duration
}

// Tracker records the recent load of a node's clients in bounded memory. It is safe for concurrent use.
type Tracker struct {
	quotas *access.Quotas

	mu                sync.Mutex
	current, previous window
	connections       map[*Connection]struct{}
}

type window struct {
	start   time.Time
	clients map[clientKey]*totals // nil for an entry that is reserved, but not used yet
}

type clientKey struct {
	user, clientID string
	isOther        bool
}

// totals holds the load of one client in one window.
type totals struct {
	time, throttle            time.Duration
	bytesIn, bytesOut, errors int
	requests                  []requestCount
	hosts, libraries          []string
}

type requestCount struct {
	name  string
	count int
}

// NewTracker returns a Tracker that charges request time to the quotas, and records their throttling.
func NewTracker(quotas *access.Quotas) *Tracker {
	t := &Tracker{quotas: quotas, connections: map[*Connection]struct{}{}}
	t.current = window{time.Now(), map[clientKey]*totals{}}
	t.previous.start = t.current.start

	quotas.OnThrottle(func(ctx context.Context, wait time.Duration) { t.Record(ctx, Sample{throttle: wait}) })
	return t
}

// Record adds a sample to the caller in ctx. It ignores the work of nodes.
func (t *Tracker) Record(ctx context.Context, s Sample) {
	caller, hasCaller := access.CallerFromContext(ctx)
	if !hasCaller || caller.Node != 0 {
		return
	}

	t.mu.Lock()
	t.advance()
	t.current.totalsOf(&caller).add(&caller, &s)
	t.mu.Unlock()

	if s.Time > 0 {
		t.quotas.Count(ctx, access.RequestTime, int(s.Time.Microseconds()))
	}
}

// Delay returns how long the next request of the caller in ctx must wait for its request quota.
func (t *Tracker) Delay(ctx context.Context) time.Duration {
	return t.quotas.Owed(ctx, access.RequestTime)
}

// advance starts a new window if the current one has ended. The caller must hold t.mu.
func (t *Tracker) advance() {
	age := time.Since(t.current.start)
	if age < windowTime {
		return
	}

	ended := t.current
	t.current = window{ended.start.Add(age.Truncate(windowTime)), map[clientKey]*totals{}}
	if age >= 2*windowTime {
		t.previous = window{start: t.current.start.Add(-windowTime)}
		return
	}

	// The busiest clients keep their entries, however many new client IDs arrive first.
	maps.DeleteFunc(ended.clients, func(_ clientKey, sum *totals) bool { return sum == nil })
	t.previous = ended
	keys := slices.SortedFunc(maps.Keys(ended.clients), func(a, b clientKey) int {
		return cmp.Compare(ended.clients[b].time, ended.clients[a].time)
	})
	for _, key := range keys[:min(len(keys), clientsMax/2)] {
		t.current.clients[key] = nil
	}
}

func (w *window) totalsOf(c *access.Caller) *totals {
	key := clientKey{user: c.Name(), clientID: c.ClientID}
	sum, isTracked := w.clients[key]
	if !isTracked && len(w.clients) >= clientsMax {
		key = clientKey{user: key.user, isOther: true}
		sum, isTracked = w.clients[key]
	}
	if !isTracked && len(w.clients) >= 2*clientsMax {
		key = clientKey{isOther: true}
		sum = w.clients[key]
	}

	if sum == nil {
		sum = new(totals)
		w.clients[clientKey{strings.Clone(key.user), strings.Clone(key.clientID), key.isOther}] = sum
	}
	return sum
}

func (t *totals) add(c *access.Caller, s *Sample) {
	t.time += s.Time
	t.throttle = max(t.throttle, s.throttle)
	t.bytesIn += s.BytesIn
	t.bytesOut += s.BytesOut
	t.errors += s.Errors
	t.hosts = addExamples(t.hosts, c.Host)
	t.libraries = addExamples(t.libraries, c.Library)
	if s.Request == "" {
		return
	}

	for i := range t.requests {
		if t.requests[i].name == s.Request {
			t.requests[i].count++
			return
		}
	}
	t.requests = append(t.requests, requestCount{s.Request, 1})
}

func addExamples(list []string, more ...string) []string {
	for _, s := range more {
		if len(list) < examplesMax && s != "" && !slices.Contains(list, s) {
			list = append(list, strings.Clone(s))
		}
	}
	return list
}

// Connection is an open connection or stream. The limits on those bound their number.
type Connection struct {
	tracker *Tracker
	caller  access.Caller
}

// Open counts a connection for the caller in ctx, until it is closed.
func (t *Tracker) Open(ctx context.Context) *Connection {
	c := &Connection{tracker: t}
	c.Identify(ctx)
	return c
}

// Identify moves the connection to the caller in ctx.
func (c *Connection) Identify(ctx context.Context) {
	c.tracker.mu.Lock()
	defer c.tracker.mu.Unlock()
	c.caller, _ = access.CallerFromContext(ctx)
	c.tracker.connections[c] = struct{}{}
}

// Close ends the count of the connection.
func (c *Connection) Close() {
	c.tracker.mu.Lock()
	defer c.tracker.mu.Unlock()
	delete(c.tracker.connections, c)
}
