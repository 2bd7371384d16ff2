package node

import (
	"errors"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// A super user needs the console most while the cluster has no quorum. The node then cannot learn of a
// sign-out, and cannot commit one.
func TestConsoleLoginWithoutQuorum(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		ca := newTestCA(t)
		c := startCluster(t, 3, withAuthorization, func(cfg *Config) {
			cfg.Admins = append(cfg.Admins, "User:ada")
			cfg.ClientTLS = ca.nodeCert(cfg.ID, "127.0.0.1")
			cfg.PeerTLS = cfg.ClientTLS
		})
		awaitFirstUser(t, c.Nodes[3])

		rootTLS := ca.clientTLS("root")
		admin := openClient(t, client.Config{Addrs: []string{c.Nodes[3].ClientAddr()}, TLS: rootTLS.Clone()})
		must(t, admin.CreateUser(t.Context(), "ada", "a test password"))
		testkit.Eventually(t, "node 3 has the user and the key", func() bool {
			meta := c.Nodes[3].core.Table().Meta
			_, hasUser := meta.Access().User("ada")
			return hasUser && !meta.NeedsSessionKey()
		})

		browser := newHTTPClient(t, rootTLS)
		jar, err := cookiejar.New(nil)
		must(t, err)
		browser.Jar = jar

		home := "https://" + c.Configs[3].HTTPAddr
		want := func(status int, text string) func(*http.Response, error) {
			return func(resp *http.Response, err error) {
				t.Helper()
				must(t, err)
				page, err := io.ReadAll(resp.Body)
				must(t, errors.Join(err, resp.Body.Close()))
				if resp.StatusCode != status || !strings.Contains(string(page), text) {
					t.Fatalf("%s = %s, %s, want %d with %q", resp.Request.URL, resp.Status, page, status, text)
				}
			}
		}

		login := url.Values{"user": {"ada"}, "password": {"a test password"}}
		want(200, home+"/registry")(browser.PostForm(home+"/log-in", login))

		c.Stop(1, 2)
		testkit.AdvanceClock(t, aclStalenessMax)
		want(401, "cannot check the session")(browser.Get(home))
		want(200, ">ada<")(browser.PostForm(home+"/log-in", login))

		c.Stop(3)
		c.StartWithoutWaiting(3)
		testkit.Eventually(t, "the console has started, and the metadata is loaded", func() bool {
			return c.Nodes[3].console.Load() != nil && c.Nodes[3].core.Table().Meta.Access().Authorization()
		})
		want(200, ">ada<")(browser.Get(home))
		want(503, "may still work")(browser.PostForm(home+"/sign-out", nil))

		want(401, "Use the client certificate")(browser.Get(home))
		want(200, ">root<")(browser.PostForm(home+"/log-in", url.Values{"presented": {"1"}}))
	})
}
