package console_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// newAuditedFixture starts a node with an audit log, where the user "viewer" may only describe
// topics. awaitLine waits for a line of the audit log that contains all of the given strings.
func newAuditedFixture(t *testing.T) (r *consoleFixture, awaitLine func(...string)) {
	path := filepath.Join(t.TempDir(), "audit.log")
	r = newFixture(t, func(c *node.Config) {
		withAuthorization(c)
		c.AuditLog = path
	})
	must(t, r.client.CreateUser(r.ctx, "viewer", "pw", client.Allow("viewer", "describe", "topic:*")))

	return r, func(parts ...string) {
		t.Helper()
		testkit.Eventually(t, "the audit log has the line", func() error {
			log, err := os.ReadFile(path)
			for line := range strings.Lines(string(log)) {
				if !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(line, part) }) {
					return nil
				}
			}
			return fmt.Errorf("no line has %q (%v):\n%s", parts, err, log)
		})
	}
}

func TestAppendWithHeaders(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		r, awaitLine := newAuditedFixture(t)
		r.createTopic("orders")
		form := formValues("name", "orders", "value", "v", "headers", "<b>: <i>\r\n\r\n source = web \r\n")

		r.userAndPassword = "viewer:pw"
		r.assertPageContains(403, "not authorized", "/append", form)
		awaitLine("User:viewer", `"refused"`, "write topic:orders")

		r.userAndPassword = "root:secret"
		r.assertPageContains(400, "line 1 of the headers", "/append", formValues("name", "orders", "headers", "oops"))
		r.assertPageContains(200, "The record was stored", "/append", form)
		awaitLine("User:root", `"done"`, "append-record topic:orders/0 offset=0")
		r.awaitPageContains("/topic?name=orders",
			`<dt class="name">&lt;b&gt;</dt><dd class="name"><span class="data">&lt;i&gt;<`,
			`<dt class="name">source</dt><dd class="name"><span class="data">web<`)
	})
}

func TestRegisterSchema(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		r, awaitLine := newAuditedFixture(t)
		register := func(status int, want, format, text string) string {
			t.Helper()
			return r.assertPageContains(status, want, "/register-schema",
				formValues("subject", " orders-value ", "type", format, "schema", text))
		}

		const enum = `{"type":"enum","name":"E","doc":"</textarea><img>","symbols":["A"]}`
		r.userAndPassword = "viewer:pw"
		register(403, "not authorized", "AVRO", enum)
		awaitLine("User:viewer", `"refused"`, "register-schema", "subject:orders-value")

		r.userAndPassword = "root:secret"
		register(400, "the schema is empty", "AVRO", "\ufeff \r\n")
		if page := register(422, "{broken</textarea>", "AVRO", "{broken"); strings.Contains(page, "was registered") {
			t.Errorf("an invalid schema is reported as registered:\n%s", page)
		}

		register(422, "XML", "XML", enum)
		register(200, "The schema was registered.", "AVRO", "\ufeff"+enum+"\r\n")
		awaitLine("User:root", `"done"`, "register-schema subject:orders-value version=1 id=1")

		// Submitting the form for a new version without an edit must not add a version.
		form := r.assertPageContains(200, `value="orders-value"`, "/register-schema?name=orders-value", nil)
		shown := findAll(`(?s)<textarea.*?>(.*?)</textarea>`, form)[0]
		register(200, "Nothing was changed.", "AVRO", strings.ReplaceAll(shown, "\n", "\r\n"))
		register(409, "incompatible", "AVRO", `"int"`)
		register(200, "Changes from version 1 to 2", "AVRO", strings.Replace(enum, `"A"`, `"A","B"`, 1))
	})
}

// reviewDeletion submits the first form for deleting records, and returns the URL of the second.
func (r *consoleFixture) reviewDeletion(path, want, partition, before string) string {
	r.Helper()
	page := r.assertPageContains(200, want, path, formValues("partition", partition, "before", before))
	return findAll(`<form class="fields" action="(.*?)"`, page)[0]
}

func (r *consoleFixture) wantLogStarts(topic string, want ...int64) {
	r.Helper()
	var got []int64
	for _, p := range r.describeTopic(topic).GetPartitions() {
		got = append(got, p.GetLogStart())
	}
	if !slices.Equal(got, want) {
		r.Fatalf("log start offsets of %s = %v, want %v", topic, got, want)
	}
}

func TestDeleteRecordsOnOtherNodes(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		r, _ := newClusterFixture(t)
		path := fmt.Sprint("/delete-records?name=orders&topic_id=", r.createSpreadTopic("orders", 10))
		for _, tc := range [][3]string{
			{"", "5", "enter the partition too"},
			{"1", "11", "beyond the end of partition 1"},
			{"3", "end", "must be a number from 0 to 2"},
			{"1", "-5", "Invalid position"},
			{"1", " ", "Invalid position"},
			{"", "start", "no records before"},
			{"", "1h", "no records before"},
		} {
			r.assertPageContains(400, tc[2], path, formValues("partition", tc[0], "before", tc[1]))
		}

		confirm := r.reviewDeletion(path, "Partition 1: offsets 0 to 3.", " 1 ", " 4 ")
		r.assertPageContains(400, "type the name", confirm, formValues("confirm", "other"))
		r.wantLogStarts("orders", 0, 0, 0)
		r.assertPageContains(200, "The records were deleted.", confirm, formValues("confirm", "orders"))
		r.wantLogStarts("orders", 0, 4, 0)
		r.assertPageContains(400, "Nothing was deleted", confirm, formValues("confirm", "orders"))

		// A record that arrives after the review stays.
		confirm = r.reviewDeletion(path, "Up to 26 records in 3 partitions", "", "end")
		testkit.AdvanceClock(t, 20*time.Second)
		_, err := r.client.AppendOnce(r.ctx, "orders", 2, client.Record{})
		must(t, err)
		r.reviewDeletion(path, "Up to 26 records in 3 partitions", "", "10s")
		r.assertPageContains(200, "The records were deleted.", confirm, formValues("confirm", "orders"))
		r.wantLogStarts("orders", 10, 10, 10)
	})
}

func TestDeleteRecordsNeedsPermission(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		r, awaitLine := newAuditedFixture(t)
		path := fmt.Sprint("/delete-records?name=orders&topic_id=", r.createTopic("orders", "a", "b"))

		r.userAndPassword = "root:secret"
		confirm := r.reviewDeletion(path, "Up to 2 records", "", "end")

		r.userAndPassword = "viewer:pw"
		r.assertPageContains(403, "not authorized to delete", confirm, formValues("confirm", "orders"))
		awaitLine("User:viewer", `"refused"`, `"delete-records"`, "topic:orders/0")
		r.wantLogStarts("orders", 0)

		r.userAndPassword = "root:secret"
		r.assertPageContains(200, "The records were deleted.", confirm, formValues("confirm", "orders"))
		awaitLine("User:root", `"done"`, "delete-records topic:orders/0", "before=2")
	})
}

func TestOverviewShowsAddresses(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		r := newFixture(t, func(c *node.Config) {
			c.KafkaAddrs = []string{"127.0.0.1:0", "127.0.0.1:0"}
			c.AdvertiseKafka = []string{"127.0.0.1:19092", "localhost:29092"}
		})

		r.awaitPageContains("/", "<code>127.0.0.1:19092</code>", "<code>localhost:29092</code>")
		r.assertPageContains(200, "<code>http://localhost:32768/registry<", "/", nil, "Host: localhost:32768")
		r.assertPageContains(200, "<code>https://", "/", nil, "X-Forwarded-Proto: https")
		r.assertPageContains(200, "<code>http://ADDRESS:PORT/registry<", "/", nil, "Host: a;$(b)")

		r.createTopic("orders")
		r.awaitPageContains("/topics", `<a href="/topics" aria-current="page">`, ">orders</a>", "Create a topic")
	})
}
