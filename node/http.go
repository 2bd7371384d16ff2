package node

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"

	"github.com/multiraftd/multiraftd/node/console"
	"github.com/multiraftd/multiraftd/node/httpapi"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
)

// httpServer serves what operators and their tools ask for.
func (p *pages) httpServer() (*http.Server, error) {
	metrics, err := p.figures.metricsHandler()
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { answer(w, p.Err()) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) { answer(w, p.registration.unready()) })
	figures := func(w http.ResponseWriter, r *http.Request) {
		if !p.opened.Load() {
			answer(w, errOpening)
			return
		}
		metrics.ServeHTTP(w, r)
	}
	if !p.cfg.MetricsOpen {
		figures = p.only(p.overview, figures)
	}
	mux.HandleFunc("GET /metrics", figures)
	mux.Handle("/v1/", p.uses(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { p.api().ServeHTTP(w, r) })))
	p.debugGroups(mux)
	mux.HandleFunc("/", p.people)
	for path, page := range map[string]http.HandlerFunc{"": pprof.Index, "cmdline": pprof.Cmdline, "profile": pprof.Profile, "symbol": pprof.Symbol, "trace": pprof.Trace} { // in any order
		mux.HandleFunc("GET /debug/pprof/"+path, p.only(p.operates, page))
	}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { mux.ServeHTTP(patient{w}, r) })
	conns := &httpConns{open: map[net.Conn]uint64{}}
	return &http.Server{Handler: handler, ReadHeaderTimeout: httpHeaderTimeout, IdleTimeout: httpIdleTimeout, ConnState: conns.state, ConnContext: withConn}, nil
}

// people shows the page for people.
func (p *pages) people(w http.ResponseWriter, r *http.Request) {
	if c := p.console.Load(); c != nil {
		c.ServeHTTP(w, r)
		return
	}
	w.Header().Set("Refresh", "2") // a browser asks again
	answer(w, cmp.Or(p.registration.unready(), errOpening))
}

// newConsole makes the page for people; nil without an HTTP address.
func (p *pages) newConsole() *console.Console {
	if p.httpLis == nil {
		return nil
	}
	return console.New(console.Config{Node: p.self.NodeID, Cluster: p.self.Cluster, Version: p.cfg.Version, Services: p.services, Gate: p.gate, Near: p.near,
		Meta:  func() *metadata.State { return p.core.Table().Meta },
		Alive: func(n raftcore.NodeID) bool { return p.core.Liveness().Alive(n) },
		Who:   func(r *http.Request) (access.Caller, error) { return p.services.Caller(shown(r)) },
	})
}

// api is what curl asks. It is there once the services are.
func (h *host) api() http.Handler {
	h.apiOnce.Do(func() { h.apiHandler = httpapi.New(h.services.Inside()) })
	return h.apiHandler
}

var errOpening = errors.New("the node is still opening its store (the data on disk); after a crash, this includes replaying the write-ahead log")

func answer(w http.ResponseWriter, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "ok")
}
