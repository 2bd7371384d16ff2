package node

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/router/access"
)

// checkClientOnSameHost returns an error unless the client is on the node's own host. It also
// rejects a request whose Host header names another host, to prevent DNS rebinding attacks.
//
// A remote client passes the check if a local reverse proxy forwards its request unchanged. The
// node cannot distinguish such a proxy from an SSH tunnel. See docs/http.md#reverse-proxies.
func (p *httpHandlers) checkClientOnSameHost(r *http.Request, caller access.Caller) error {
	const remedy = "enable authorization, or start the node with --http-open"
	if p.cfg.HTTPOpen {
		return nil
	}
	if !isLoopback(caller.Host) {
		return errors.New("the HTTP API serves only local clients while authorization is disabled: " + remedy)
	}
	if sign := describeProxyEvidence(r); sign != "" {
		return fmt.Errorf("the HTTP API serves only local clients while authorization is disabled, and the request appears to come through a proxy (%s): connect directly, %s", sign, remedy)
	}
	if host := hostName(r.Host); !isLoopback(host) && host != hostName(p.cfg.HTTPAddr) {
		return fmt.Errorf("the Host header %.100q is not allowed while authorization is disabled: use localhost in the URL, %s", host, remedy)
	}
	return nil
}

// proxyHeaders are the request headers that proxies add, in canonical form.
var proxyHeaders = []string{"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Port", "X-Forwarded-Proto", "X-Forwarded-Server", "X-Real-Ip"}

// describeProxyEvidence describes the evidence that a proxy forwarded the request, or returns "" if
// there is none. A forwarded request may come from a remote client, even if the proxy connects from
// the node's own host.
func describeProxyEvidence(r *http.Request) string {
	for _, name := range proxyHeaders {
		// Check that the header is present, not that its first value is set. A client could send an
		// empty header line, and HAProxy adds its own line after the client's.
		if len(r.Header[name]) > 0 {
			return "header " + name
		}
	}
	// nginx before 1.29.7 forwards requests as HTTP/1.0 with "Connection: close" by default. Direct
	// clients such as curl --http1.0 omit that header, because HTTP/1.0 closes the connection
	// anyway.
	if !r.ProtoAtLeast(1, 1) && strings.EqualFold(r.Header.Get("Connection"), "close") {
		return "HTTP/1.0 with Connection: close"
	}
	return ""
}

// checkDebugHostHeader protects the /debug/ endpoints from DNS rebinding while authorization is
// disabled. A request over loopback must address the node by IP address or by one of its own names.
// Other hosts may use any name, because the node cannot know all the DNS names that point to it.
func (p *httpHandlers) checkDebugHostHeader(r *http.Request) error {
	authEnabled := p.cfg.Authorization
	if p.actorsStarted.Load() {
		authEnabled = p.authorizer.On()
	}
	host := hostName(r.Host)
	if authEnabled || p.cfg.HTTPOpen || !isLoopback(requestCredentials(r).Host) {
		return nil
	}
	// Only a DNS name can be rebound, and browsers do not look up .localhost names in the DNS.
	if host == "" || net.ParseIP(host) != nil || strings.HasSuffix("."+host, ".localhost") {
		return nil
	}
	machine, _ := os.Hostname() // on failure the name is empty, which matches no host
	own := slices.Concat([]string{machine, p.cfg.HTTPAddr, p.cfg.ClientAddr, p.cfg.PeerAddr, p.cfg.AdvertiseClient, p.cfg.AdvertisePeer}, p.cfg.AdvertiseKafka)
	if slices.ContainsFunc(own, func(addr string) bool { return hostName(addr) == host }) {
		return nil
	}
	return fmt.Errorf("the Host header %.100q is not allowed for /debug/ while authorization is disabled: use localhost or an IP address in the URL, enable authorization, or start the node with --http-open", host)
}

// hostName returns the host of an address or a Host header in lower case, without the port and the
// brackets of an IPv6 address.
func hostName(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		host = strings.Trim(addr, "[]")
	}
	return strings.ToLower(host)
}
