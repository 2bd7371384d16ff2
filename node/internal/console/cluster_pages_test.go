package console_test

import (
	"errors"
	"html"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// duringTransaction calls f while a transaction that has written to topic is open.
func (r *consoleFixture) duringTransaction(id, topic string, f func()) {
	r.Helper()
	transactor, err := r.client.NewTransactor(r.ctx, id, client.TransactorConfig{Timeout: 10 * time.Minute})
	must(r, err)
	defer transactor.Close()

	must(r, transactor.Do(r.ctx, func(tx *client.Tx) error {
		ticket, err := tx.Append(r.ctx, topic, 0, client.Record{Value: []byte("v")})
		must(r, err)
		_, err = ticket.Wait(r.ctx)
		must(r, err)

		f()
		return nil
	}))
}

func TestClusterPagesEnforceACLs(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(c *node.Config) {
			c.Authorization = true
			c.Admins = []string{"User:root"}
			c.User = "root"
			c.Password = "secret"
		})

		r.createTopic("salaries")
		must(t, r.client.CreateUser(r.ctx, "ada", "pw", client.Allow("ada", "describe", "cluster"),
			client.Allow("ada", "describe", "transactional-id:mine")))
		must(t, r.client.CreateUser(r.ctx, "monitor", "pw", client.Allow("monitor", "describe", "cluster"),
			client.Allow("monitor", "describe", "topic:*"), client.Allow("monitor", "describe", "group:*")))

		check := func(user string, status int, path, shown, hidden string) {
			t.Helper()
			r.userAndPassword = user
			if page := r.assertPageContains(status, shown, path, nil); strings.Contains(page, hidden) {
				t.Errorf("GET %s as %s shows %q, want it hidden:\n%s", path, user, hidden, page)
			}
		}

		r.duringTransaction("mine", "salaries", func() {
			r.duringTransaction("payroll", "salaries", func() {
				check("", 401, "/transactions", "Log in", "payroll")
				check("ada:pw", 403, "/node?id=1", "", "salaries")
				check("ada:pw", 403, "/mirrors", "", "Skipped topics")
				check("ada:pw", 403, "/moves", "", "In progress")
				check("ada:pw", 200, "/transactions", ">mine<", "payroll")
				check("ada:pw", 200, "/transaction?id=mine", "Ongoing", "salaries")
				check("ada:pw", 403, "/transaction?id=payroll", "", "Ongoing")
				check("monitor:pw", 200, "/node?id=1", ">salaries<", "payroll")
				check("monitor:pw", 200, "/moves", "No replicas are being moved", "payroll")
				check("monitor:pw", 200, "/transactions", "No unfinished transactions", "payroll")
				check("root:secret", 200, "/transactions?q=pay", ">payroll<", ">mine<")
				check("root:secret", 200, "/transaction?id=payroll", ">salaries<", "mine")
			})
		})

		r.awaitPageContains("/transactions", "No unfinished transactions")
		check("root:secret", 200, "/transactions?idle=1", "CompleteCommit", "Ongoing")
		check("root:secret", 404, "/transaction?id=none", "", "Ongoing")
	})
}

func TestClusterPagesWithNodesDown(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		const rack = "<b>eu</b>"
		c := nodes.Start(t, 3, func(cfg *node.Config) { cfg.Rack = rack })
		r := &consoleFixture{T: t, ctx: testkit.Context(t), node: c.Nodes[1], client: c.Client(client.Config{}),
			httpClient: newHTTPClient(t)}
		_, _, err := r.client.CreateTopic(r.ctx, "orders", 30, 3)
		must(t, err)

		r.awaitPageContains("/node?id=3&q=orders", html.EscapeString(rack), c.Nodes[3].ClientAddr(), ">up<",
			"in sync", "1–25 of 30")
		r.assertPageContains(200, "Node 1 <small>serves this page", "/node", nil)
		r.assertPageContains(404, "no node with the ID", "/node?id=9", nil)
		r.assertPageContains(404, "no node with the ID", "/node?id="+url.QueryEscape(rack), nil)

		_, _, err = r.client.CreateTopic(r.ctx, "gone", 1, 3)
		must(t, err)
		_, err = r.client.DeleteTopic(r.ctx, "gone")
		must(t, err)
		r.awaitPageContains("/node?id=1&q=gone", "topic deleted")

		// A move to node 3 stays in progress while that node is down.
		_, _, err = r.client.CreateTopic(r.ctx, "small", 1, 1)
		must(t, err)
		_, err = r.client.MovePartition(r.ctx, "small", 0, []uint64{1})
		must(t, err)
		r.awaitPageContains("/node?id=1&q=small", "in sync", "<b>node 1</b>")
		r.awaitPageContains("/moves", "No replicas are being moved", "Pinned partitions</dt><dd>1<")

		must(t, c.Nodes[3].Close())
		_, err = r.client.MovePartition(r.ctx, "small", 0, []uint64{3})
		must(t, err)
		r.awaitPageContains("/moves", ">small<", "in progress", "node 3 is down", "an operator chose the nodes")
		r.awaitPageContains("/node?id=1&q=small", "moving out")
		r.awaitPageContains("/node?id=3", "The node is not responding", html.EscapeString(rack), ">orders<")
		r.awaitPageContains("/transactions", "No unfinished transactions")

		must(t, c.Nodes[2].Close())
		r.awaitPageContains("/node?id=2", "The node is not responding", "no leader")
		r.awaitPageContains("/moves", ">small<", "in progress")
		testkit.Eventually(t, "the list of transactions reports the lost quorum", func() error {
			began := time.Now()
			code, page := r.requestPage("/transactions", nil)
			if took := time.Since(began); code != 200 || took > 4*time.Second {
				t.Fatalf("GET /transactions = status %d after %v, want 200 within 4 s", code, took)
			}
			if !strings.Contains(page, "Cannot list transactions") {
				return errors.New(page)
			}
			return nil
		})
	})
}
