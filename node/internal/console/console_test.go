package console_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// consoleFixture is a single-node cluster with helpers that request console pages.
type consoleFixture struct {
	*testing.T
	ctx             context.Context
	node            *node.Node
	client          *client.Client
	httpClient      *http.Client
	userAndPassword string // "NAME:PASSWORD" sent with each request; empty to send none
}

func newFixture(t *testing.T, change func(*node.Config)) *consoleFixture {
	t.Helper()
	c := nodes.Start(t, 1, func(cfg *node.Config) { cfg.LagInterval = 50 * time.Millisecond }, change)
	cl := c.Client(client.Config{User: c.Configs[1].User, Password: c.Configs[1].Password})
	return &consoleFixture{T: t, ctx: testkit.Context(t), node: c.Nodes[1], client: cl, httpClient: newHTTPClient(t)}
}

// newHTTPClient returns a client that dials on the test's network.
func newHTTPClient(t *testing.T) *http.Client {
	transport := &http.Transport{DialContext: testkit.NetworkOf(t).DialContext}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// requestPage sends a GET request, or a POST if form is not nil. Headers have the form "NAME:
// VALUE".
func (r *consoleFixture) requestPage(path string, form url.Values, headers ...string) (code int, page string) {
	r.Helper()
	method := http.MethodGet
	body := io.Reader(nil)
	if form != nil {
		method = http.MethodPost
		body = strings.NewReader(form.Encode())
	}

	req, err := http.NewRequestWithContext(r.ctx, method, "http://"+r.node.HTTPAddr()+path, body)
	must(r, err)
	if form != nil {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}

	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		req.Header.Set(name, value)
		if name == "Host" {
			req.Host = value
		}
	}

	if name, password, ok := strings.Cut(r.userAndPassword, ":"); ok {
		req.SetBasicAuth(name, password)
	}

	resp, err := r.httpClient.Do(req)
	must(r, err)
	defer resp.Body.Close()

	data, err := io.ReadAll(resp.Body)
	must(r, err)
	return resp.StatusCode, string(data)
}

// awaitPageContains requests a page until it contains all of the given strings.
func (r *consoleFixture) awaitPageContains(path string, words ...string) {
	r.Helper()
	testkit.Eventually(r.T, path+" has the expected text", func() error {
		code, page := r.requestPage(path, nil)
		for _, w := range words {
			if !strings.Contains(page, w) {
				return fmt.Errorf("status %d, and %q is missing:\n%s", code, w, page)
			}
		}
		return nil
	})
}

func (r *consoleFixture) createTopic(name string, values ...string) uint64 {
	r.Helper()
	id, _, err := r.client.CreateTopic(r.ctx, name, 1, 1)
	must(r, err)
	for _, v := range values {
		_, err := r.client.AppendOnce(r.ctx, name, 0, client.Record{Value: []byte(v)})
		must(r, err)
	}
	return id
}

func TestHomePageShowsClusterState(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		id := r.createTopic("orders", "a", "b")
		must(t, r.client.CommitOffsets(r.ctx, "<b>billing</b>", &multiraftv1.OffsetToCommit{TopicId: id, Offset: 1}))
		r.awaitPageContains("/", "<b>Healthy.</b>", ">orders</a>", "this node</small>")
		r.awaitPageContains("/groups", "&lt;b&gt;billing&lt;/b&gt;")
		r.awaitPageContains("/?q=nothing", "No topic name contains “nothing”")
	})
}

func TestRemoteDataAccessDeniedWithoutAuth(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		here := newFixture(t, func(*node.Config) {})
		open := newFixture(t, func(c *node.Config) { c.HTTPOpen, c.HTTPHosts = true, []string{"node.example"} })
		form := url.Values{"name": {"orders"}, "value": {"by hand"}}
		for _, r := range []*consoleFixture{here, open} {
			r.createTopic("orders", "secret")
		}

		for _, tc := range []struct {
			r       *consoleFixture
			headers []string
			shows   bool
			appends int
		}{
			{here, nil, true, 200},
			{here, []string{"Host: localhost:1"}, true, 200},
			{here, []string{"X-Forwarded-For: 10.0.0.1"}, false, 403},
			{here, []string{"Sec-Fetch-Site: cross-site"}, true, 403},
			{here, []string{"Origin: http://evil.example"}, true, 403},
			{open, []string{"Host: node.example"}, true, 200},
			{open, []string{"Host: node.example", "Sec-Fetch-Site: cross-site"}, true, 403},
		} {
			if code, page := tc.r.requestPage("/topic?name=orders", nil, tc.headers...); code != 200 ||
				strings.Contains(page, "secret") != tc.shows {
				t.Errorf("GET /topic with %v = status %d, records shown %t, want 200, %t",
					tc.headers, code, strings.Contains(page, "secret"), tc.shows)
			}
			if code, page := tc.r.requestPage("/append", form, tc.headers...); code != tc.appends {
				t.Errorf("POST /append with %v = status %d, want %d: %s", tc.headers, code, tc.appends, page)
			}
		}
	})
}

func TestPagesEnforceACLs(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(c *node.Config) {
			c.Authorization = true
			c.Admins = []string{"User:root"}
			c.User = "root"
			c.Password = "secret"
		})

		r.createTopic("orders", "one")
		r.createTopic("salaries", "two")
		must(t, r.client.CreateUser(r.ctx, "ada", "pw"))
		_, err := r.client.ChangeRules(r.ctx,
			[]*multiraftv1.AccessRule{{Principal: "User:ada", Operation: "read", Kind: "topic", Name: "orders"}}, nil)
		must(t, err)
		if code, page := r.requestPage("/", nil); code != 401 || strings.Contains(page, "orders") {
			t.Errorf("unauthenticated request: got status %d, want 401 without topic names: %s", code, page)
		}

		r.userAndPassword = "ada:wrong"
		if statusCodeOnly(r.requestPage("/", nil)) != 401 {
			t.Error("GET / with a wrong password did not return status 401")
		}

		r.userAndPassword = "ada:pw"
		r.awaitPageContains("/", ">orders</a>", "Limited view.")
		if _, page := r.requestPage("/", nil); strings.Contains(page, "salaries") {
			t.Error("GET / lists a topic that the user may not describe, want it hidden")
		}

		// Map order does not matter.
		for path, want := range map[string]int{
			"/topic?name=orders":                         200,
			"/topic?name=salaries":                       403,
			"/topic?name=none":                           403,
			"/record?topic=salaries&offset=0":            403,
			"/trace?id=1345c56b720561b9847bb2e39143faa6": 403,
		} {
			if code, page := r.requestPage(path, nil); code != want {
				t.Errorf("GET %s by a user who may only read orders = status %d, want %d: %s", path, code, want, page)
			}
		}

		create := url.Values{"name": {"mine"}, "partitions": {"1"}, "replicas": {"1"}}
		if code, _ := r.requestPage("/create", create); code != 403 {
			t.Errorf("POST /create without permission = status %d, want 403", code)
		}

		r.userAndPassword = "root:secret"
		code, page := r.requestPage("/create", url.Values{
			"name":       {"no <i>such"},
			"partitions": {"7"},
			"replicas":   {"1"},
		})
		if code != 400 || !strings.Contains(page, `value="no &lt;i&gt;such"`) || !strings.Contains(page, `value="7"`) {
			t.Errorf(
				"POST /create with an invalid name = status %d, want 400 with its input kept: %s",
				code, page)
		}

		if statusCodeOnly(r.requestPage("/create", create)) != 200 {
			t.Error("POST /create by an administrator did not return status 200")
		}
		r.awaitPageContains("/topic?name=salaries", "two")
	})
}

func statusCodeOnly(code int, _ string) int { return code }

func TestResetOffsetsPreviewAndCommit(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		id := r.createTopic("orders", "a", "b", "c", "d")
		must(t, r.client.CommitOffsets(r.ctx, "billing", &multiraftv1.OffsetToCommit{TopicId: id, Offset: 3}))

		// Map order does not matter.
		for to, want := range map[string]string{
			"start":                "0:0",
			"end":                  "0:4",
			"2":                    "0:2",
			"4":                    "0:4",
			"-2":                   "0:1",
			"+5":                   "0:4",
			"1h":                   "0:0",
			"earliest":             "0:0",
			"latest":               "0:4",
			"+9223372036854775807": "0:4",
			"-9223372036854775808": "0:0",
		} {
			code, page := r.requestPage("/reset?group=billing&topic=orders&to="+url.QueryEscape(to), nil)
			if code != 200 || !strings.Contains(page, `name="to" value="`+want+`"`) {
				t.Errorf("GET /reset?to=%s = status %d, want 200 with the target %s:\n%s", to, code, want, page)
			}
		}

		// The consumer group has a member, and the second submission of a form has no effect.
		consumer, err := r.client.NewConsumer(r.ctx, "billing", []string{"orders"}, client.ConsumerConfig{})
		must(t, err)
		defer func() { must(t, consumer.Close()) }()
		r.assertPageContains(200, "Each member will rejoin", "/reset?group=billing&topic=orders&to=1", nil)
		for _, to := range []string{"0:1", "0:2"} {
			r.assertPageContains(200, "The consumer group will resume from the new offsets.", "/reset",
				formValues("group", "billing", "topic_id", fmt.Sprint(id), "to", to, "reset_id", "a"))
		}

		g, err := r.client.DescribeConsumerGroup(r.ctx, "billing")
		must(t, err)
		if at := g.GetPositions()[0].GetCommitted(); at != 1 {
			t.Errorf("committed offset = %d, want 1", at)
		}
	})
}
