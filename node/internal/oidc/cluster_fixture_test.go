package oidc_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/access/tokens"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

const (
	nodeCount = 3
	password  = "correct horse"
	// consoleURL stands for a load balancer. A browser sends each request for it to the next node.
	consoleHost = "127.0.0.1:1"
	consoleURL  = "https://" + consoleHost
)

// cluster has a topic "orders" with one replica, so two nodes must forward. The group payments may use it,
// and the group contractors may not.
type cluster struct {
	*nodes.Cluster
	t        *testing.T
	ctx      context.Context
	provider *provider
	ca       *issue.Authority
	roots    *x509.CertPool
	admin    *client.Client
	topicID  uint64
}

func ruleFor(principal string, rule *multiraftv1.AccessRule) *multiraftv1.AccessRule {
	rule.Principal = principal
	return rule
}

func startCluster(t *testing.T) *cluster {
	testkit.Integration(t)
	t.Parallel()
	c := &cluster{t: t, ctx: testkit.Context(t), provider: startProvider(t), roots: x509.NewCertPool()}

	dir := t.TempDir()
	ca, root, err := issue.NewAuthority(time.Now().Add(time.Hour))
	testkit.Must(t, errors.Join(err, root.Write(filepath.Join(dir, "ca.crt"), filepath.Join(dir, "ca.key"))))
	c.ca = ca
	c.roots.AppendCertsFromPEM(root.Cert)

	c.Cluster = nodes.Start(t, nodeCount, func(cfg *node.Config) {
		name := filepath.Join(dir, fmt.Sprint(cfg.ID))
		cfg.ClientTLS = tlsfiles.Paths{Cert: name + ".crt", Key: name + ".key", CA: filepath.Join(dir, "ca.crt")}
		pair, err := ca.Node(uint64(cfg.ID), []string{"127.0.0.1"}, ca.Until())
		testkit.Must(t, errors.Join(err, pair.Write(cfg.ClientTLS.Cert, cfg.ClientTLS.Key)))

		cfg.Authorization, cfg.Admins = true, []string{"User:root", "Group:operators"}
		cfg.User, cfg.Password = "root", password
		cfg.OAuth = tokens.Config{
			Keys: c.provider.URL + "/keys", Issuer: c.provider.URL, Audience: audience, GroupsClaim: "groups",
		}
		cfg.OIDC = node.OIDCConfig{ConsoleURL: consoleURL, ClientID: clientID, ClientSecret: clientSecret}
	})

	c.admin = c.Client(client.Config{User: "root", Password: password, TLS: c.tlsConfig("")})
	c.topicID, _, err = c.admin.CreateTopic(c.ctx, "orders", 1, 1)
	testkit.Must(t, err)
	c.addRules(ruleFor("Group:payments", client.Allow("", "all", "topic:orders")),
		ruleFor("Group:contractors", client.Deny("", "all", "topic:orders")))
	return c
}

// addRules also waits until every node has applied all earlier changes.
func (c *cluster) addRules(rules ...*multiraftv1.AccessRule) {
	marker := fmt.Sprint("marker", time.Now().UnixNano())
	_, err := c.admin.ChangeRules(c.ctx, append(rules, client.Allow(marker, "describe", "cluster")), nil)
	testkit.Must(c.t, err)

	for _, id := range c.IDs() {
		service := multiraftv1.NewAccessServiceClient(c.dialGRPC(id, credential{user: "root", password: password}))
		testkit.Eventually(c.t, "the node has the ACLs", func() bool {
			resp, err := service.ExplainAccess(c.ctx,
				&multiraftv1.ExplainAccessRequest{Principal: "User:" + marker, Operation: "describe", Kind: "cluster"})
			return err == nil && resp.GetAllowed()
		})
	}
}

// tlsConfig has a client certificate, unless commonName is empty.
func (c *cluster) tlsConfig(commonName string) *tls.Config {
	cfg := &tls.Config{RootCAs: c.roots}
	if commonName != "" {
		pair, err := c.ca.Client(commonName, c.ca.Until())
		testkit.Must(c.t, err)
		cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
		testkit.Must(c.t, err)
		cfg.Certificates = []tls.Certificate{cert}
	}
	return cfg
}

type browser struct {
	*http.Client
	t *testing.T
}

func (c *cluster) newBrowser(commonName string) browser {
	var requests atomic.Int64
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == consoleHost {
			addr = c.Nodes[raftcore.NodeID(requests.Add(1)%nodeCount+1)].HTTPAddr()
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}

	jar, err := cookiejar.New(nil)
	testkit.Must(c.t, err)
	transport := &http.Transport{DialContext: dial, TLSClientConfig: c.tlsConfig(commonName), DisableKeepAlives: true}
	return browser{&http.Client{Jar: jar, Transport: transport}, c.t}
}

// request sends a POST if body is not empty. Headers are alternating names and values.
func (b browser) request(url, body string, headers ...string) (*http.Response, string) {
	b.t.Helper()
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}

	req, err := http.NewRequestWithContext(b.t.Context(), method, url, strings.NewReader(body))
	testkit.Must(b.t, err)
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for ; len(headers) > 0; headers = headers[2:] {
		req.Header.Set(headers[0], headers[1])
	}

	resp, err := b.Do(req)
	testkit.Must(b.t, err)
	page, err := io.ReadAll(resp.Body)
	testkit.Must(b.t, errors.Join(err, resp.Body.Close()))
	return resp, string(page)
}

// issueIDTokens makes the provider sign browsers in with the given claims.
func (c *cluster) issueIDTokens(changes claims) {
	p := c.provider
	p.change(func() {
		p.idToken = func(nonce string) string { return p.sign(p.key, claims{"aud": clientID, "nonce": nonce}, changes) }
	})
}
