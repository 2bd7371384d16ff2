package node

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/node/httpapi"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/api"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

// handshakeRecord is the first byte of a client that speaks TLS. No request of HTTP begins with it.
const handshakeRecord = 0x16

// eitherListener takes TLS and plaintext, told apart by what a client says first: probes and scrapers go on as they are when a node gets
// certificates.
type eitherListener struct {
	net.Listener
	files *tlsfiles.Files // nil = plaintext alone
}

// Accept is part of net.Listener.
func (l eitherListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil || l.files == nil {
		return c, err
	}
	return &eitherConn{Conn: c, files: l.files}, nil
}

// eitherConn finds out what its client speaks when it is first read from, by which time the server has set a deadline.
type eitherConn struct {
	net.Conn
	files   *tlsfiles.Files
	first   []byte // read, and not yet given to the server; nil = nothing was read
	secured atomic.Pointer[tls.Conn]
	failed  error
}

// Read is part of net.Conn.
func (c *eitherConn) Read(b []byte) (int, error) {
	if c.first == nil {
		c.failed = c.open()
	}
	if c.failed != nil {
		return 0, c.failed
	}
	if t := c.secured.Load(); t != nil {
		return t.Read(b)
	}
	return c.readPlain(b)
}

func (c *eitherConn) readPlain(b []byte) (int, error) {
	if len(c.first) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.first)
	c.first = c.first[n:]
	return n, nil
}

// Write is part of net.Conn.
func (c *eitherConn) Write(b []byte) (int, error) {
	if t := c.secured.Load(); t != nil {
		return t.Write(b)
	}
	return c.Conn.Write(b)
}

// Close is part of net.Conn. It says TLS's goodbye: an answer may end by it.
func (c *eitherConn) Close() error {
	if t := c.secured.Load(); t != nil {
		return t.Close()
	}
	return c.Conn.Close()
}

func (c *eitherConn) open() error {
	c.first = make([]byte, 1)
	if _, err := io.ReadFull(c.Conn, c.first); err != nil || c.first[0] != handshakeRecord {
		return err
	}
	cfg := c.files.Server().Clone()
	cfg.NextProtos = []string{"http/1.1"}
	if cfg.ClientAuth == tls.RequireAndVerifyClientCert { // who has none can log in, or see what everybody may
		cfg.ClientAuth = tls.VerifyClientCertIfGiven
	}
	t := tls.Server(&restored{c}, cfg)
	if err := t.Handshake(); err != nil {
		if !errors.Is(err, io.EOF) {
			c.files.Complain(hostOf(c.Conn), err)
		}
		return err
	}
	c.secured.Store(t)
	return nil
}

// restored is an eitherConn's own connection, with the byte again by which it was found to be TLS.
type restored struct{ *eitherConn }

// Read is part of net.Conn.
func (r *restored) Read(b []byte) (int, error) { return r.readPlain(b) }

// Write is part of net.Conn.
func (r *restored) Write(b []byte) (int, error) { return r.Conn.Write(b) }

// Close is part of net.Conn.
func (r *restored) Close() error { return r.Conn.Close() }

// sever ends a connection without waiting for its client.
func sever(c net.Conn) {
	if either, ok := c.(*eitherConn); ok {
		c = either.Conn
	}
	_ = c.Close() // the server notices
}

func hostOf(c net.Conn) string {
	host, _, err := net.SplitHostPort(c.RemoteAddr().String())
	if err != nil {
		return c.RemoteAddr().String()
	}
	return host
}

type connKey struct{}

// withConn is an http.Server's ConnContext.
func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// shown is what the sender of a request shows of who it is.
func shown(r *http.Request) api.Shown {
	s := api.Shown{Login: r.Header.Get("Authorization")}
	raw, ok := r.Context().Value(connKey{}).(net.Conn)
	if !ok {
		return s
	}
	s.Host = hostOf(raw)
	either, ok := raw.(*eitherConn)
	if !ok {
		return s
	}
	if t := either.secured.Load(); t != nil {
		s.Encrypted = true
		if certs := t.ConnectionState().PeerCertificates; len(certs) > 0 {
			s.Cert = certs[0]
		}
	}
	return s
}

// uses lets in who may use the cluster by HTTP, for whom the request's context then names. While no rules are asked that is whoever is on
// this host, unless HTTPOpen says otherwise: this address is often open to more than clients. Pages of others in a browser are kept out.
func (p *pages) uses(page http.Handler) http.HandlerFunc {
	foreign := http.NewCrossOriginProtection()
	return func(w http.ResponseWriter, r *http.Request) {
		if !p.started.Load() {
			httpapi.Reject(w, r, errOpening.Error(), http.StatusServiceUnavailable)
			return
		}
		err := foreign.Check(r)
		who, asked := access.Caller{Host: shown(r).Host}, p.gate.On()
		if err == nil && !asked {
			err = p.near(r, who)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		if asked {
			who, err = p.services.Caller(shown(r))
		}
		if err != nil {
			refuse(w, who, err)
			return
		}
		page.ServeHTTP(w, r.WithContext(access.With(r.Context(), who)))
	}
}

// proxied says that a proxy passes a request on: one on this host speaks for anybody.
func proxied(r *http.Request) bool {
	return slices.ContainsFunc([]string{"Forwarded", "X-Forwarded-For", "X-Real-Ip", "Via"}, func(h string) bool { return r.Header.Get(h) != "" })
}

// near refuses who is elsewhere, and a browser here that was sent by somebody else's name for this host.
func (p *pages) near(r *http.Request, who access.Caller) error {
	if p.cfg.HTTPOpen {
		return nil
	}
	if !isLoopback(who.Host) || proxied(r) {
		return errors.New("the HTTP API serves only local clients while authorization is disabled: enable authorization, or start the node with --http-open")
	}
	host, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		host = r.Host
	}
	own, _, _ := net.SplitHostPort(p.cfg.HTTPAddr) // Validate has seen it
	if !isLoopback(strings.Trim(host, "[]")) && host != own {
		return fmt.Errorf("the Host header %.100q is not allowed while authorization is disabled: use localhost in the URL, enable authorization, or start the node with --http-open", host)
	}
	return nil
}

// only shows a page to who may see it, while rules are asked.
func (p *pages) only(may func(context.Context) error, page http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !p.started.Load() && p.cfg.Authorization:
			http.Error(w, "the node cannot authorize requests yet: it is still starting or has not joined a cluster", http.StatusServiceUnavailable)
			return
		case !p.started.Load() || !p.gate.On():
			page(w, r)
			return
		}
		who, err := p.services.Caller(shown(r))
		ctx := access.With(r.Context(), who)
		if err == nil {
			err = may(ctx)
		}
		if err != nil {
			refuse(w, who, err)
			return
		}
		page(w, r.WithContext(ctx))
	}
}

// refuse says why. Who has not logged in is asked to, which has browsers show a form.
func refuse(w http.ResponseWriter, who access.Caller, err error) {
	code := http.StatusForbidden
	if who.User == "" {
		w.Header().Set("WWW-Authenticate", `Basic realm="multiraftd", charset="UTF-8"`)
		code = http.StatusUnauthorized
	}
	http.Error(w, err.Error(), code)
}

// overview is for pages that name topics and groups.
func (p *pages) overview(ctx context.Context) error { return p.services.MayOverview(ctx) }

// operates is for pages that show the process itself.
func (p *pages) operates(ctx context.Context) error {
	return p.gate.May(ctx, acl.Alter, acl.TheCluster)
}
