package node

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestHostCheckCoversEveryPath(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := startNode(t, func(cfg *Config) {
			cfg.HTTPOpen = true
			cfg.HTTPHosts = []string{"Log.example", "*.svc.example."}
			cfg.KafkaAddrs = []string{testkit.ReserveAddr(t)}
			cfg.AdvertiseKafka = []string{"kafka.example:9092"}
		})

		for host, want := range map[string]int{ // order does not matter
			"192.0.2.1:7091": 200, "[2001:db8::1]": 200, "node1:7090": 200, "app.localhost": 200, "kafka.example": 200,
			"log.EXAMPLE.:80": 200, "a.b.svc.example": 200,

			"site.example": 403, "site.example.": 403, "svc.example": 403, "mysvc.example": 403, "a.log.example": 403,
			"127.0.0.1.site.example": 403,
		} {
			for _, path := range []string{"/", "/topics", "/readyz", "/metrics", "/v1/topics", "/registry/subjects"} {
				if got := statusOfRawHTTPRequest(t, n, path, "1.1", "Host: "+host); got != want {
					t.Errorf("GET %s with Host %s = status %d, want %d", path, host, got, want)
				}
			}
		}
	})
}

func TestHTTPHostsRejectsOtherForms(t *testing.T) {
	for _, host := range []string{
		"", "*", "*example.org", "a.*.org", "http://a.org", "a.org:80", "a.org b.org", "ü.org",
	} {
		cfg := Config{HTTPHosts: []string{host}}
		if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), "--http-hosts") {
			t.Errorf("Validate(HTTPHosts: %q) = %v, want an error about --http-hosts", host, err)
		}
	}
}

// startInBackground starts a node whose start cannot complete. The returned function cancels the start.
func startInBackground(t *testing.T, cfg Config) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error)
	go func() {
		_, err := Start(ctx, cfg)
		result <- err
	}()

	return func() {
		cancel()
		if err := <-result; !errors.Is(err, context.Canceled) {
			t.Errorf("Start() = %v, want it to wait until it is canceled", err)
		}
	}
}

// A node that waits for the bootstrap cannot know whether the cluster will require a login.
func TestStartingNodeServesOnlyProbes(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		configs := clusterConfigs(t, 2, func(cfg *Config) { cfg.MetricsOpen = cfg.ID == 2 })
		for id, metrics := range map[raftcore.NodeID]int{1: 503, 2: 200} { // order does not matter
			cfg := configs[id]
			stop := startInBackground(t, cfg)
			statusOf := func(host, path string) int {
				conn, err := testkit.NetworkOf(t).Dial(t.Context(), cfg.HTTPAddr)
				if err != nil {
					return 0
				}
				return statusOnConn(t, conn, path, "1.1", "Host: "+host)
			}

			testkit.Eventually(t, "the node is live", func() bool { return statusOf("localhost", "/livez") == 200 })
			synctest.Wait()
			for _, tc := range []struct {
				host, path string
				want       int
			}{
				{"localhost", "/metrics", metrics}, {"localhost", "/debug/pprof/cmdline", 503},
				{"site.example", "/metrics", 503}, {"site.example", "/livez", 200},
			} {
				if got := statusOf(tc.host, tc.path); got != tc.want {
					t.Errorf("node %d: GET %s%s = status %d, want %d", id, tc.host, tc.path, got, tc.want)
				}
			}
			stop()
		}
	})
}

// remoteClientListener makes all connections appear to come from another host.
type remoteClientListener struct{ net.Listener }

func (l remoteClientListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return remoteClientConn{c}, err
}

type remoteClientConn struct{ net.Conn }

func (remoteClientConn) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1}
}

func withRemoteHTTPClients(cfg *Config) {
	listen, httpAddr := cfg.Listen, cfg.HTTPAddr
	cfg.Listen = func(addr string) (net.Listener, error) {
		l, err := listen(addr)
		if err == nil && addr == httpAddr {
			l = remoteClientListener{l}
		}
		return l, err
	}
}

func TestRemotePlaintextIsNeverChallenged(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for name, tc := range map[string]struct {
		change func(*Config)
		want   map[string]int
	}{
		"TLS and authorization": {withAuthorization, map[string]int{
			"/livez": 200, "/readyz/caught-up": 200, "/metrics": 403, "/topic?name=a": 307, "/v1/topics": 403,
			"/registry/subjects": 403, "/debug/groups": 403,
		}},
		"TLS alone": {func(*Config) {}, map[string]int{
			"/metrics": 200, "/": 307, "/v1/topics": 403, "/registry/subjects": 403, "/debug/pprof/cmdline": 403,
		}},
		"optional TLS": {func(cfg *Config) { cfg.TLSOptional = true }, map[string]int{"/": 200, "/v1/topics": 200}},
		"optional TLS and authorization": {
			func(cfg *Config) {
				withAuthorization(cfg)
				cfg.TLSOptional = true
			},
			map[string]int{"/metrics": 403, "/debug/groups": 403},
		},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.WithFakeClock(t, func(t *testing.T) {
				ca := newTestCA(t)
				n := startNode(t, withRemoteHTTPClients, tc.change, func(cfg *Config) {
					cfg.ClientTLS = ca.nodeCert(1, "127.0.0.1")
					cfg.HTTPOpen = true
				})

				for path, want := range tc.want { // order does not matter
					checkPlaintextResponse(t, n.HTTPAddr()+path, want)
				}
				if got := httpGetStatus(t, ca.clientTLS("root"), "https://"+n.HTTPAddr()+"/v1/topics", ""); got != 200 {
					t.Errorf("GET /v1/topics over TLS = status %d, want 200", got)
				}

				// A proxy that terminates TLS must get no redirect.
				got := statusOfRawHTTPRequest(t, n, "/", "1.1", "Host: localhost", "X-Forwarded-Proto: https")
				if got == http.StatusTemporaryRedirect {
					t.Errorf("GET / through a proxy = status %d, want no redirect", got)
				}
			})
		})
	}
}

func checkPlaintextResponse(t *testing.T, addrAndPath string, wantStatus int) {
	t.Helper()
	c := newHTTPClient(t, nil)
	c.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	resp, err := c.Get("http://" + addrAndPath)
	must(t, err)
	must(t, resp.Body.Close())

	if challenge := resp.Header.Get("WWW-Authenticate"); resp.StatusCode != wantStatus || challenge != "" {
		t.Errorf("GET %s = status %d, challenge %q, want %d and none",
			addrAndPath, resp.StatusCode, challenge, wantStatus)
	}
	if got := resp.Header.Get("Location"); wantStatus == http.StatusTemporaryRedirect && got != "https://"+addrAndPath {
		t.Errorf("GET %s redirects to %q, want the same URL with https", addrAndPath, got)
	}
}
