package usage

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/reason"
)

const (
	rowsDefault = 20
	// RowsMax is the highest limit of a request.
	RowsMax = 1000
)

type row = multiraftv1.ClientUsage

var measures = map[string]func(*row) float64{
	"time":        (*row).GetRequestPercentage,
	"requests":    (*row).GetRequestRate,
	"bytes":       func(r *row) float64 { return r.GetBytesInRate() + r.GetBytesOutRate() },
	"connections": func(r *row) float64 { return float64(r.GetConnections()) },
	"errors":      (*row).GetErrorRate,
	"throttle":    func(r *row) float64 { return float64(r.GetThrottleMs()) },
}

// Ranking orders and limits the rows of a report.
type Ranking struct {
	measure func(*row) float64
	limit   int
	user    string // empty for all users
}

// ParseRanking validates a request.
func ParseRanking(req *multiraftv1.ListClientsRequest) (Ranking, error) {
	measure := measures[cmp.Or(strings.ToLower(req.GetSort()), "time")]
	switch {
	case measure == nil:
		return Ranking{}, reason.InvalidField("sort", "cannot rank clients by %.40q: use one of %s", req.GetSort(),
			strings.Join(slices.Sorted(maps.Keys(measures)), ", "))
	case req.GetLimit() > RowsMax:
		return Ranking{}, reason.InvalidField("limit", "cannot list %d clients: the limit is %d", req.GetLimit(),
			RowsMax)
	}
	return Ranking{measure, cmp.Or(int(req.GetLimit()), rowsDefault), req.GetUser()}, nil
}

// Report ranks the clients of this node.
func (t *Tracker) Report(r Ranking) *multiraftv1.ListClientsResponse {
	rows := slices.DeleteFunc(t.snapshot(), func(one *row) bool { return r.user != "" && one.GetUser() != r.user })
	return r.rankBoth(rows, rows)
}

func (r Ranking) rankBoth(users, clients []*row) *multiraftv1.ListClientsResponse {
	return &multiraftv1.ListClientsResponse{
		Users: r.rank(users, keyOfUser), Clients: r.rank(clients, keyOfClient), OnlyUser: r.user,
	}
}

// BusiestUsers returns the users with the most request time on this node.
func (t *Tracker) BusiestUsers(count int) []*multiraftv1.ClientUsage {
	return Ranking{measure: measures["time"], limit: count}.rank(t.snapshot(), keyOfUser)
}

// Merge adds up the reports of several nodes.
func (r Ranking) Merge(reports []*multiraftv1.ListClientsResponse) *multiraftv1.ListClientsResponse {
	var users, clients []*row
	for _, report := range reports {
		users = append(users, report.GetUsers()...)
		clients = append(clients, report.GetClients()...)
	}
	return r.rankBoth(users, clients)
}

// snapshot returns one row for each connection, and for each client in each window.
func (t *Tracker) snapshot() (rows []*row) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.advance()
	seconds := max(time.Second, time.Since(t.previous.start)).Seconds()
	for _, w := range []window{t.previous, t.current} {
		for key, sum := range w.clients { // rank sorts the rows, so map order does not matter
			if sum != nil {
				rows = append(rows, sum.toRow(key, seconds))
			}
		}
	}

	for c := range t.connections { // rank sorts the rows, so map order does not matter
		rows = append(rows, &row{
			User:        access.ClientText(c.caller.Name()),
			ClientId:    c.caller.ClientID,
			Connections: 1,
			Hosts:       []string{c.caller.Host},
			Libraries:   []string{c.caller.Library},
		})
	}
	return rows
}

func (t *totals) toRow(key clientKey, seconds float64) *row {
	r := &row{
		User:              access.ClientText(key.user),
		ClientId:          key.clientID,
		OtherClients:      key.isOther,
		RequestPercentage: 100 * t.time.Seconds() / seconds,
		BytesInRate:       float64(t.bytesIn) / seconds,
		BytesOutRate:      float64(t.bytesOut) / seconds,
		ErrorRate:         float64(t.errors) / seconds,
		ThrottleMs:        uint64(t.throttle.Milliseconds()),
		Hosts:             slices.Clone(t.hosts),
		Libraries:         slices.Clone(t.libraries),
		RequestRates:      map[string]float64{},
	}

	for _, request := range t.requests {
		r.RequestRates[request.name] = float64(request.count) / seconds
		r.RequestRate += float64(request.count) / seconds
	}
	return r
}

func keyOfUser(r *row) clientKey { return clientKey{user: r.GetUser()} }

func keyOfClient(r *row) clientKey {
	return clientKey{r.GetUser(), r.GetClientId(), r.GetOtherClients()}
}

// rank adds up the rows that have the same key, and returns the highest sums.
func (r Ranking) rank(rows []*row, keyOf func(*row) clientKey) []*row {
	sums := map[clientKey]*row{}
	for _, part := range rows {
		key := keyOf(part)
		if sums[key] == nil {
			sums[key] = &row{
				User: key.user, ClientId: key.clientID, OtherClients: key.isOther, RequestRates: map[string]float64{},
			}
		}
		addRow(sums[key], part)
	}

	ranked := slices.SortedFunc(maps.Values(sums), func(a, b *row) int {
		return cmp.Or(cmp.Compare(r.measure(b), r.measure(a)),
			cmp.Compare(b.GetRequestPercentage(), a.GetRequestPercentage()),
			strings.Compare(a.GetUser(), b.GetUser()), strings.Compare(a.GetClientId(), b.GetClientId()))
	})

	ranked = ranked[:min(len(ranked), r.limit)]
	for _, sum := range ranked {
		slices.Sort(sum.Hosts)
		slices.Sort(sum.Libraries)
		for _, name := range slices.Sorted(maps.Keys(sum.RequestRates)) {
			if sum.RequestRates[name] > sum.RequestRates[sum.TopRequest] {
				sum.TopRequest = name
			}
		}
	}
	return ranked
}

func addRow(sum, part *row) {
	sum.RequestPercentage += part.GetRequestPercentage()
	sum.RequestRate += part.GetRequestRate()
	sum.BytesInRate += part.GetBytesInRate()
	sum.BytesOutRate += part.GetBytesOutRate()
	sum.Connections += part.GetConnections()
	sum.ErrorRate += part.GetErrorRate()
	sum.ThrottleMs = max(sum.ThrottleMs, part.GetThrottleMs())
	sum.Hosts = addExamples(sum.Hosts, part.GetHosts()...)
	sum.Libraries = addExamples(sum.Libraries, part.GetLibraries()...)

	for name, rate := range part.GetRequestRates() { // names are independent, so order does not matter
		sum.RequestRates[name] += rate
	}
}
