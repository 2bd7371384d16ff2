package console_test

import (
	"net/http"
	"net/url"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

func (r *consoleFixture) wantStoredValue(topic, offset, want string) {
	r.Helper()
	code, got := r.requestPage("/record?name="+topic+"&partition=0&offset="+offset, nil)
	if code != http.StatusOK || got != want {
		r.Errorf("record %s of %s = %d, %q, want %q", offset, topic, code, got, want)
	}
}

func TestAppendEncodesWithSubject(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		r.createTopic("orders")
		form := func(pairs ...string) url.Values { return formValues(append(pairs, "name", "orders")...) }

		r.assertPageContains(200, "in partition 0", "/append", form("value", `"PAID"`))
		r.wantStoredValue("orders", "0", `"PAID"`)
		r.assertPageContains(404, "othing was appended", "/append", form("value", `{}`, "message", "M"))

		r.registerEnum("orders-value", `"PAID"`)
		r.registerEnum("orders-value", `"NEW","PAID"`)
		r.assertPageContains(400, "want a symbol of enum E", "/append", form("value", `"LOST"`))
		r.assertPageContains(400, "plain text", "/append", form("value", ``))
		r.assertPageContains(400, "must be empty or plain", "/append", form("value_format", "raw"))
		r.assertPageContains(200, "in partition 0", "/append", form("key", "k", "value", "\"PAID\"\r\n"))
		r.wantStoredValue("orders", "1", "\x00\x00\x00\x00\x02\x02")
		r.assertPageContains(200, "in partition 0", "/append", form("value", `"PAID"`, "value_format", "plain"))
		r.wantStoredValue("orders", "2", `"PAID"`)

		r.registerEnum("orders-key", `"SHOP"`)
		r.assertPageContains(400, "cannot encode the key", "/append", form("key", "k", "value", `"NEW"`))
		r.assertPageContains(200, "in partition 0", "/append", form("key", `"SHOP"`, "value", `"NEW"`))
		r.awaitPageContains("/topic?name=orders", "Decoded with schema 3")
	})
}

// Without a quorum, the node cannot confirm that the topic has no subject.
func TestAppendFailsWithoutRegistry(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := nodes.Start(t, 3)
		r := &consoleFixture{T: t, ctx: testkit.Context(t), node: c.Nodes[1], httpClient: newHTTPClient(t)}
		r.client = c.Client(client.Config{})
		r.createTopic("orders")
		r.registerEnum("orders-value", `"PAID"`)
		r.awaitPageContains("/topic?name=orders", "Append a record")

		c.Stop(2)
		c.Stop(3)
		r.assertPageContains(503, "othing was appended: cannot encode the value", "/append",
			formValues("name", "orders", "value", `"PAID"`))
	})
}
