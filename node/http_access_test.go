package node

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/rights"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/access"
)

// startGuarded starts a cluster of one node with TLS and authorization, whose first user is root.
func startGuarded(t *testing.T, o *office, change func(*Config)) *Node {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	peer := freeAddr(t)
	host, _, err := net.SplitHostPort(peer)
	must(t, err)
	cfg := Config{ID: 1, DataDir: t.TempDir(), ClientAddr: "127.0.0.1:0", PeerAddr: peer, HTTPAddr: "127.0.0.1:0", ElectionTimeout: 100 * time.Millisecond,
		Authorization: true, Admins: []string{"User:root"}, User: "root", Password: "secret", ClientTLS: o.node(1, "127.0.0.1", host)}
	cfg.Bootstrap = map[raftcore.NodeID]string{1: cfg.PeerAddr}
	change(&cfg)
	n, err := Start(ctx, cfg)
	must(t, err)
	t.Cleanup(func() { must(t, n.Close()) })
	must(t, n.Ready(ctx))
	look := time.NewTicker(registerInterval)
	defer look.Stop()
	for n.core.Table().Meta.Access().Revision() == 0 {
		<-look.C
	}
	return n
}

// get asks for a page, and returns how that went; login is NAME:PASSWORD, or empty.
func get(t *testing.T, with *tls.Config, url, login string) int {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	must(t, err)
	if name, password, ok := strings.Cut(login, ":"); ok {
		req.SetBasicAuth(name, password)
	}
	c := &http.Client{Transport: &http.Transport{TLSClientConfig: with, DisableKeepAlives: true}}
	resp, err := c.Do(req)
	must(t, err)
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	must(t, err)
	return resp.StatusCode
}

func TestPagesAreForWhoMaySeeThem(t *testing.T) {
	o := newOffice(t)
	n := startGuarded(t, o, func(*Config) {})
	_, err := n.services.ChangeRules(access.AsNode(t.Context()), &multiraftv1.ChangeRulesRequest{Add: []*multiraftv1.AccessRule{
		{Principal: "User:ada", Operation: "describe", Kind: "cluster"}, {Principal: "User:ada", Operation: "describe", Kind: "topic", Name: "*"},
		{Principal: "User:ada", Operation: "describe", Kind: "group", Name: "*"},
	}})
	must(t, err)
	nobody, root, ada, eve := o.client("nobody").Clone(), o.client("root"), o.client("ada"), o.client("eve")
	nobody.Certificates = nil
	for _, tc := range []struct {
		who   string
		with  *tls.Config
		login string
		want  map[string]int
	}{
		{"nobody", nobody, "", map[string]int{"/livez": 200, "/readyz": 200, "/metrics": 401, "/debug/groups": 401, "/debug/groups/1": 401, "/debug/pprof/cmdline": 401}},
		{"root by password", nobody, "root:secret", map[string]int{"/metrics": 200, "/debug/groups": 200, "/debug/pprof/cmdline": 200}},
		{"a wrong password", nobody, "root:wrong", map[string]int{"/metrics": 401}},
		{"root by certificate", root, "", map[string]int{"/metrics": 200, "/debug/pprof/cmdline": 200}},
		{"who may see all", ada, "", map[string]int{"/metrics": 200, "/debug/groups/1": 200, "/debug/pprof/cmdline": 403}},
		{"who may nothing", eve, "", map[string]int{"/readyz": 200, "/metrics": 403, "/debug/groups": 403}},
	} {
		for path, want := range tc.want { // in any order
			if got := get(t, tc.with, "https://"+n.HTTPAddr()+path, tc.login); got != want {
				t.Errorf("%s gets %d for %s, want %d", tc.who, got, path, want)
			}
		}
	}
	for path, want := range map[string]int{"/livez": 200, "/metrics": 401} { // in any order
		if got := get(t, nil, "http://"+n.HTTPAddr()+path, ""); got != want {
			t.Errorf("in plaintext %s is answered with %d, want %d", path, got, want)
		}
	}
}

func TestMetricsMayBeOpen(t *testing.T) {
	n := startGuarded(t, newOffice(t), func(c *Config) { c.MetricsOpen = true })
	for path, want := range map[string]int{"/metrics": 200, "/debug/groups": 401} { // in any order
		if got := get(t, nil, "http://"+n.HTTPAddr()+path, ""); got != want {
			t.Errorf("%s is answered with %d, want %d", path, got, want)
		}
	}
}

// auditLines waits for as many lines as there should be.
func auditLines(t *testing.T, file string, count int) (lines []auditLine) {
	t.Helper()
	look, end := time.NewTicker(auditInterval), time.After(time.Minute)
	defer look.Stop()
	for {
		select {
		case <-look.C:
		case <-end:
			t.Fatalf("%d lines, want %d: %v", len(lines), count, lines)
		}
		f, err := os.Open(file)
		if err != nil {
			continue // it comes with the first line
		}
		lines = nil
		for s := bufio.NewScanner(f); s.Scan(); {
			var l auditLine
			must(t, json.Unmarshal(s.Bytes(), &l))
			lines = append(lines, l)
		}
		must(t, f.Close())
		if len(lines) >= count {
			return lines
		}
	}
}

func TestRefusalsAndChangesGoToALogOfTheirOwn(t *testing.T) {
	o, file := newOffice(t), filepath.Join(t.TempDir(), "audit.log")
	n := startGuarded(t, o, func(c *Config) { c.AuditLog, c.KV, c.DataDir = file, store.NewMem(), "" }) // no slow fsync leaves a change in doubt
	nobody := o.client("nobody").Clone()
	nobody.Certificates = nil
	if first := auditLines(t, file, 2); first[0].Who != "node 1" || first[0].What != "put user root" {
		t.Errorf("it begins with %+v", first)
	}
	must(t, os.Rename(file, file+".1"))
	get(t, nobody, "https://"+n.HTTPAddr()+"/metrics", "root:wrong")
	get(t, o.client("eve"), "https://"+n.HTTPAddr()+"/metrics", "")
	root := access.With(t.Context(), access.Caller{User: "root", Host: "10.0.0.9"})
	must(t, n.gate.May(root, rights.Delete, rights.Resource{Kind: rights.Topic, Name: "orders"}))
	_, err := n.services.ChangeRules(root, &multiraftv1.ChangeRulesRequest{Add: []*multiraftv1.AccessRule{{Principal: "User:ada", Operation: "read", Kind: "topic", Name: "orders"}}})
	must(t, err)
	want := []string{
		"User:root 127.0.0.1 log in: refused, user or password is wrong",
		"User:eve 127.0.0.1 describe cluster: refused, User:eve may not describe cluster: no rule allows it. An admin can: mrctl acl allow User:eve describe cluster",
		"User:root 10.0.0.9 delete topic:orders: allowed, ",
		"User:root 10.0.0.9 add rule: allow User:ada read topic:orders: done, ",
	}
	for i, l := range auditLines(t, file, len(want)) {
		if got := fmt.Sprintf("%s %s %s: %s, %s", l.Who, l.From, l.What, l.Decision, l.Why); got != want[i] || l.Node != 1 {
			t.Errorf("got  %s\nwant %s", got, want[i])
		}
	}
}

func TestLinesThatNoDiskTakesAreCounted(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "gone")
	must(t, os.Mkdir(dir, 0o700))
	a, err := openAudit(filepath.Join(dir, "audit.log"), new(Config).withDefaults().Logger)
	must(t, err)
	must(t, os.RemoveAll(dir))
	a.note(access.Event{Who: access.Caller{Login: new(metav1.User)}, Act: "log in", Decision: access.Refused})
	a.close()
	a.Each(func(name, _, _, _ string, lost uint64) {
		if name != "audit_lines_lost_total" || lost != 1 {
			t.Errorf("%d lines are lost, want 1", lost)
		}
	})
}
