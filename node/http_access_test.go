package node

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// withAuthorization enables authorization, with root as the first user and admin.
func withAuthorization(cfg *Config) {
	cfg.Authorization = true
	cfg.Admins = []string{"User:root"}
	cfg.User = "root"
	cfg.Password = "secret"
}

func awaitFirstUser(t *testing.T, n *Node) {
	t.Helper()
	testkit.Eventually(t, "the first user exists", func() bool { return n.core.Table().Meta.Access().Revision() > 0 })
}

// startNodeWithAuthorization starts a single-node cluster with TLS and authorization, whose first
// user is root.
func startNodeWithAuthorization(t *testing.T, o *testCA, change func(*Config)) *Node {
	t.Helper()
	n := startNode(t, withAuthorization, func(cfg *Config) { cfg.ClientTLS = o.nodeCert(1, "127.0.0.1") }, change)
	awaitFirstUser(t, n)
	return n
}

// httpGetStatus sends a GET request and returns the status code. login is NAME:PASSWORD, or empty.
func httpGetStatus(t *testing.T, tlsConfig *tls.Config, url, login string) int {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	must(t, err)
	if name, password, ok := strings.Cut(login, ":"); ok {
		req.SetBasicAuth(name, password)
	}

	resp, err := newHTTPClient(t, tlsConfig).Do(req)
	must(t, err)
	defer resp.Body.Close()

	_, err = io.Copy(io.Discard, resp.Body)
	must(t, err)
	return resp.StatusCode
}

func TestHTTPEndpointsEnforceACLs(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		o := newTestCA(t)
		n := startNodeWithAuthorization(t, o, func(*Config) {})
		_, err := n.grpcServices.ChangeRules(access.ContextWithoutCaller(t.Context()), &multiraftv1.ChangeRulesRequest{
			Add: []*multiraftv1.AccessRule{
				{Principal: "User:ada", Operation: "describe", Kind: "cluster"},
				{Principal: "User:ada", Operation: "describe", Kind: "topic", Name: "*"},
				{Principal: "User:ada", Operation: "describe", Kind: "group", Name: "*"},
			},
		})
		must(t, err)

		nobody := o.clientTLS("nobody").Clone()
		root := o.clientTLS("root")
		ada := o.clientTLS("ada")
		eve := o.clientTLS("eve")
		nobody.Certificates = nil

		for _, tc := range []struct {
			who       string
			tlsConfig *tls.Config
			login     string
			want      map[string]int
		}{
			{"nobody", nobody, "",
				map[string]int{
					"/livez":               200,
					"/readyz":              200,
					"/metrics":             401,
					"/debug/groups":        401,
					"/debug/groups/1":      401,
					"/debug/pprof/cmdline": 401,
				}},
			{"root by password", nobody, "root:secret",
				map[string]int{"/metrics": 200, "/debug/groups": 200, "/debug/pprof/cmdline": 200}},
			{"a wrong password", nobody, "root:wrong", map[string]int{"/metrics": 401}},
			{"root by certificate", root, "", map[string]int{"/metrics": 200, "/debug/pprof/cmdline": 200}},
			{"user with full read access",
				ada, "", map[string]int{"/metrics": 200, "/debug/groups/1": 200, "/debug/pprof/cmdline": 403}},
			{"user without permissions",
				eve, "", map[string]int{"/readyz": 200, "/metrics": 403, "/debug/groups": 403}},
		} {
			for path, want := range tc.want { // map order does not matter
				if got := httpGetStatus(t, tc.tlsConfig, "https://"+n.HTTPAddr()+path, tc.login); got != want {
					t.Errorf("GET %s as %q = status %d, want %d", path, tc.who, got, want)
				}
			}
		}

		// Map order does not matter.
		for path, want := range map[string]int{"/livez": 200, "/metrics": 401} {
			if got := httpGetStatus(t, nil, "http://"+n.HTTPAddr()+path, ""); got != want {
				t.Errorf("plaintext GET %s = status %d, want %d", path, got, want)
			}
		}
	})
}

func TestMetricsOpenFlagSkipsAuthentication(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := startNodeWithAuthorization(t, newTestCA(t), func(c *Config) { c.MetricsOpen = true })
		// Map order does not matter.
		for path, want := range map[string]int{"/metrics": 200, "/debug/groups": 401} {
			if got := httpGetStatus(t, nil, "http://"+n.HTTPAddr()+path, ""); got != want {
				t.Errorf("anonymous GET %s = status %d, want %d", path, got, want)
			}
		}
	})
}

// awaitAuditLines waits until the audit log has at least count lines, and returns them.
func awaitAuditLines(t *testing.T, file string, count int) (lines []auditLine) {
	t.Helper()
	var text []byte
	testkit.Eventually(t, fmt.Sprintf("the audit log has %d lines", count), func() (err error) {
		text, err = os.ReadFile(file)
		if err == nil && bytes.Count(text, []byte("\n")) < count {
			err = fmt.Errorf("the audit log contains %q", text)
		}
		return err
	})

	for line := range bytes.Lines(text) {
		var l auditLine
		must(t, json.Unmarshal(line, &l))
		lines = append(lines, l)
	}
	return lines
}

func TestAuditLogRecordsDenialsAndChanges(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		o := newTestCA(t)
		file := filepath.Join(t.TempDir(), "audit.log")
		n := startNodeWithAuthorization(t, o, func(c *Config) { c.AuditLog = file })
		nobody := o.clientTLS("nobody").Clone()
		nobody.Certificates = nil
		if first := awaitAuditLines(t, file, 2); first[0].Principal != "node 1" || first[0].Action != "put user root" {
			t.Errorf(`audit log = %+v, want "put user root" by node 1 first`, first)
		}

		must(t, os.Rename(file, file+".1"))
		httpGetStatus(t, nobody, "https://"+n.HTTPAddr()+"/metrics", "root:wrong")
		httpGetStatus(t, o.clientTLS("eve"), "https://"+n.HTTPAddr()+"/metrics", "")
		root := access.ContextWithCaller(t.Context(), access.Caller{User: "root", Host: "10.0.0.9"})
		must(t, n.authorizer.May(root, acl.Delete, acl.Resource{Kind: acl.Topic, Name: "orders"}))

		_, err := n.grpcServices.ChangeRules(root, &multiraftv1.ChangeRulesRequest{
			Add: []*multiraftv1.AccessRule{{Principal: "User:ada", Operation: "read", Kind: "topic", Name: "orders"}},
		})
		must(t, err)

		want := []string{
			"User:root 127.0.0.1 log in: refused, user or password is wrong",
			"User:eve 127.0.0.1 describe cluster: refused, User:eve is not authorized to describe cluster: " +
				"no ACL allows it; to grant access, run: mrctl acl allow User:eve describe cluster",
			"User:root 10.0.0.9 delete topic:orders: allowed, ",
			"User:root 10.0.0.9 add rule: allow User:ada read topic:orders: done, ",
		}
		for i, l := range awaitAuditLines(t, file, len(want)) {
			got := fmt.Sprintf("%s %s %s: %s, %s", l.Principal, l.RemoteHost, l.Action, l.Decision, l.Reason)
			if got != want[i] || l.Node != 1 {
				t.Errorf("audit line %d = %q from node %d, want %q from node 1", i, got, l.Node, want[i])
			}
		}
	})
}

func TestAuditLogCountsLostLines(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "gone")
	must(t, os.Mkdir(dir, 0o700))
	a, err := openAuditLog(filepath.Join(dir, "audit.log"), new(Config).withDefaults().Logger)
	must(t, err)
	must(t, os.RemoveAll(dir))
	a.record(access.Event{Who: access.Caller{Login: new(metav1.User)}, Act: "log in", Decision: access.Refused})
	a.close()
	a.Each(func(name, _, _, _ string, lost uint64) {
		if name != "audit_lines_lost_total" || lost != 1 {
			t.Errorf("after a failed write, %s = %d, want audit_lines_lost_total = 1", name, lost)
		}
	})
}
