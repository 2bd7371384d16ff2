package console

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// checkMarkupIsText checks that the current page shows injectedHTML as text, and fits a phone.
func (r *fixture) checkMarkupIsText(screenshotName string) {
	r.Helper()
	r.waitForText(injectedHTML)

	var injected int
	r.eval(&injected, `document.querySelectorAll("img, main script, iframe").length`)
	if injected != 0 {
		r.Errorf("page %s has %d injected HTML elements, want 0", screenshotName, injected)
	}
	r.checkLayout(screenshotName)
}

// duringTransaction calls f while a transaction that has written to every partition of a topic is
// open.
func (r *fixture) duringTransaction(id, topic string, f func()) {
	transactor, err := r.client.NewTransactor(r.ctx, id, client.TransactorConfig{Timeout: 5 * time.Minute})
	must(r, err)
	defer transactor.Close()

	must(r, transactor.Do(r.ctx, func(tx *client.Tx) error {
		for partition := range r.describeTopic(topic).GetPartitions() {
			ticket, err := tx.Append(r.ctx, topic, partition, client.Record{Value: []byte("v")})
			must(r, err)
			_, err = ticket.Wait(r.ctx)
			must(r, err)
		}

		f()
		return nil
	}))
}

// TestClusterPages checks the pages for nodes, transactions and replica moves. Racks, transactional
// IDs and search texts hold markup. Topic names cannot, so one is as long as a name can be.
func TestClusterPages(t *testing.T) {
	kafkaAddrs := map[int]string{1: testkit.ReserveAddr(t), 2: testkit.ReserveAddr(t), 3: testkit.ReserveAddr(t)}
	r := newFixture(t, false, func(c *localcluster.Config) {
		c.Flags = append(c.Flags, "--rack", injectedHTML, "--rebalance-after", "1h")
		for id, addr := range kafkaAddrs { // Map order does not matter.
			c.NodeFlags[id] = []string{"--kafka-addr", addr}
		}
	})

	r.addSampleData()
	longName := strings.Repeat("long", 62)
	r.createTopic(longName, 1, 3)

	r.checkNodePage(kafkaAddrs[2])
	r.duringTransaction("billing-eu-1", "orders", func() {
		r.duringTransaction(injectedHTML, "page-views", r.checkTransactionPages)
	})
	r.checkMovesPage()

	r.openPage(r.url(1, "/node?id=3"))
	r.waitForText("The node is not responding.")
	r.checkMarkupIsText("node-down")

	// The topic list is widest when it has both a long name and a replication warning.
	r.openPage(r.url(1, "/"))
	r.waitForText("3 of 3 partitions under-replicated")
	r.checkLayout("overview-node-down")

	for _, page := range []string{"node", "moves", "transactions"} {
		r.openPage(r.url(1, "/"+page+"?q="+queryEscape(injectedHTML)))
		r.checkMarkupIsText(page + "-search")
	}

	must(r, r.client.PrepareAuthorization(r.ctx))
	r.openPage(r.url(1, "/add-acl"))
	r.fillFormFields(map[string]string{"principal": injectedHTML, "kind": "group", "resource": injectedHTML + "*"})
	r.click("Add ACL")
	r.checkHTTPStatus(http.StatusOK)
	r.waitForText("There is no user named")
	r.checkMarkupIsText("acl-added")
	r.checkNoBrowserErrors()
}

func (r *fixture) checkNodePage(kafkaAddr string) {
	r.openPage(r.url(1, "/"))
	r.waitForText("node 2")
	r.checkLayout("overview-racks")
	r.click("node 2")
	r.waitForText(kafkaAddr)
	r.waitForText("in sync")
	r.waitForText(" free of ")
	r.checkMarkupIsText("node")
}

func (r *fixture) checkTransactionPages() {
	r.openPage(r.url(1, "/transactions"))
	r.waitForText("billing-eu-1")
	r.checkMarkupIsText("transactions")

	r.click(injectedHTML)
	r.waitForText("0, 1, 2")
	r.waitForText("mrctl txn abort")
	r.checkMarkupIsText("transaction")
}

// checkMovesPage checks a planned move, and a move that cannot finish. It leaves node 3 down.
func (r *fixture) checkMovesPage() {
	// Draining node 3 and then canceling the drain leaves that node with too few replicas.
	r.createTopic("single", 12, 1)
	_, err := r.client.DrainNode(r.ctx, 3, false)
	must(r, err)
	r.openPage(r.url(1, "/node?id=3&q=single"))
	r.waitForText("draining")
	r.awaitMovesOffNode(3, "single")
	r.waitForText("No topic on this node")
	_, err = r.client.DrainNode(r.ctx, 3, true)
	must(r, err)

	r.openPage(r.url(1, "/moves"))
	r.waitForText("uneven replica counts")
	r.waitForText("The planned moves start in")
	r.checkLayout("moves-planned")

	_, err = r.cluster.Kill(3)
	must(r, err)
	for partition := range uint32(2) {
		_, err = r.client.MovePartition(r.ctx, "single", partition, []uint64{3})
		must(r, err)
	}

	r.waitForText("node 3 is down")
	r.checkLayout("moves")
}

// awaitMovesOffNode waits until no replica of a topic is assigned to a node. With the fixture's election
// timeout, the controller starts after 10 seconds, and each round of moves takes 5 seconds more.
func (r *fixture) awaitMovesOffNode(node uint64, topic string) {
	r.Helper()
	testkit.Eventually(r.T, "the replicas are assigned to other nodes", func() bool {
		for _, partition := range r.describeTopic(topic).GetPartitions() {
			if slices.Contains(partition.GetReplicas(), node) {
				return false
			}
		}
		return true
	}, testkit.WaitTimeout(2*time.Minute))
}
