package console_test

import (
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func filterQuery(topic, filter string) string {
	return "?name=" + topic + "&filter=" + url.QueryEscape(filter)
}

// The steps of a search count each record to which the filter does not apply exactly once.
func TestFilterSelectsByField(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		var values []string
		for i := range 60 {
			values = append(values, fmt.Sprintf(`{"status": "PAID", "n": %d}`, i), `{"status": "NEW"}`, "plain text")
		}
		r.createTopic("orders", values...)

		paid := "/topic" + filterQuery("orders", `.value.status == "PAID"`)
		for _, from := range []string{"", "start"} {
			got, page := r.followSearch(paid + "&from=" + from)
			const want = "180 records searched, 60 found. The search is complete. " +
				"The filter could not be applied to 60 records."
			if len(got) != 60 || !strings.Contains(page, want) {
				t.Errorf("search from %q found %d records, want 60 and %q:\n%s", from, len(got), want, page)
			}
		}

		r.assertPageContains(200, "to partition 0, offset 2: expected an object", paid+"&from=start", nil)
		r.assertPageContains(200, "180 records searched, 1 found. The search is complete.<", paid+"&find=59}", nil)
		r.assertPageContains(200, " 0 found", paid+"&find=new", nil)

		page := r.assertPageContains(200, " 0 found", "/topic?name=orders&find=%22status%22:%22PAID%22", nil)
		hint := findAll(`use the filter <a href="(.*?)"`, page)
		if len(hint) != 1 {
			t.Fatalf("search for a JSON field has the hints %q, want one", hint)
		}
		r.assertPageContains(200, " 25 found", hint[0], nil)
	})
}

func TestFilterErrorMarksPosition(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		r.createTopic("orders", "stored")
		for _, tc := range [][3]string{
			{`.key == "é<b>" and nope`, "position 20", `.key == "é<b>" and <mark>n</mark>ope`},
			{".key ==", "position 8", ".key ==<mark> </mark>"},
		} {
			page := r.assertPageContains(200, "Invalid filter at "+tc[1], "/topic"+filterQuery("orders", tc[0]), nil)
			if !strings.Contains(html.UnescapeString(page), tc[2]) || strings.Contains(page, "é<b>") {
				t.Errorf("page for the filter %q lacks the escaped text %q:\n%s", tc[0], tc[2], page)
			}
			r.assertPageContains(400, tc[1], "/matches"+filterQuery("orders", tc[0]), nil)
		}
	})
}

func TestFilterAndDownloadDecodeAsVisitor(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, withAuthorization)
		r.createTopic("orders")
		r.registerEnum("orders-value", `"PAID"`)
		r.registerEnum("salaries-value", `"BONUS"`)
		paid := []byte("\x00\x00\x00\x00\x01\x00")
		_, err := r.client.AppendOnce(r.ctx, "orders", 0, client.Record{TimestampMillis: 7, Key: paid, Value: paid},
			client.Record{TimestampMillis: 8, Value: []byte("\x00\x00\x00\x00\x02\x00")})
		must(t, err)
		must(t, r.client.CreateUser(r.ctx, "ada", "pw", client.Allow("ada", "read", "topic:orders")))
		must(t, r.client.CreateUser(r.ctx, "bob", "pw", client.Allow("bob", "describe", "topic:orders")))

		query := filterQuery("orders", `.value == "PAID" or .value == "BONUS"`)
		const first = `{"partition":0,"offset":0,"timestamp":7,"key":"PAID","value":"PAID","headers":{},"stored":` +
			`{"partition":0,"offset":0,"timestamp_ms":7,"key":"\u0000\u0000\u0000\u0000\u0001\u0000",` +
			`"value":"\u0000\u0000\u0000\u0000\u0001\u0000"}}` + "\n"
		const second = `{"partition":0,"offset":1,"timestamp":8,"key":null,"value":"BONUS","headers":{},"stored":` +
			`{"partition":0,"offset":1,"timestamp_ms":8,"key":null,` +
			`"value":"\u0000\u0000\u0000\u0000\u0002\u0000"}}` + "\n"

		r.userAndPassword = "root:secret"
		r.assertPageContains(200, "2 found. The search is complete.<", "/topic"+query, nil)
		for _, tc := range [][2]string{{"", first + second}, {"&from=1", second}, {"&find=paid", first}} {
			if got := r.assertPageContains(200, "", "/matches"+query+tc[0], nil); got != tc[1] {
				t.Errorf("download with %q = %s, want %s", tc[0], got, tc[1])
			}
		}

		r.userAndPassword = "ada:pw"
		r.awaitPageContains("/topic"+query, "1 found", "applied to 1 record", "offset 1: cannot decode with schema 2")
		r.awaitPageContains("/topic"+filterQuery("orders", `.value != "PAID"`), "0 found", "applied to 1 record")
		got := r.assertPageContains(200, first+`{"warning":"the filter could not be applied to 1 record;`,
			"/matches"+query, nil)
		if strings.Contains(got, "BONUS") {
			t.Errorf("download decodes with a schema that the user may not read: %s", got)
		}

		r.userAndPassword = "bob:pw"
		r.wantPageWithout("/matches"+query, 403, "stored")
	})
}

// slowFilter matches a record without a key, and exceeds the time limit for any other.
var slowFilter = ".key == null or (.key" + strings.Repeat("|(.,.)", 60) + "|false)"

// The test uses the real clock, because a fake one stands still while a filter runs.
func TestSlowFilterEndsSearchAndDownload(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r := newFixture(t, func(*node.Config) {})
	large := strings.Repeat("x", 600<<10)
	r.createTopic("orders", large, large)
	_, err := r.client.AppendOnce(r.ctx, "orders", 0, client.Record{Key: []byte("k")})
	must(t, err)

	page := r.assertPageContains(200, "The filter needs more than 2s", "/topic"+filterQuery("orders", slowFilter), nil)
	if !strings.Contains(page, "The search has ended early") || strings.Contains(page, "Continue the search") {
		t.Errorf("search with a slow filter has not ended:\n%s", page)
	}

	resp := r.startDownload(filterQuery("orders", slowFilter))
	body, err := io.ReadAll(resp.Body)
	lines := slices.Collect(strings.Lines(string(body)))
	if !errors.Is(err, io.ErrUnexpectedEOF) || len(lines) != 3 ||
		!strings.HasPrefix(lines[2], `{"error":"the download is incomplete: the filter needs more`) {
		t.Errorf("download = %.80q, %v, want two records, an error line and %v", lines, err, io.ErrUnexpectedEOF)
	}
}

func (r *consoleFixture) startDownload(query string) *http.Response {
	r.Helper()
	req, err := http.NewRequestWithContext(r.ctx, http.MethodGet, "http://"+r.node.HTTPAddr()+"/matches"+query, nil)
	must(r, err)
	resp, err := r.httpClient.Do(req)
	must(r, err)
	r.Cleanup(func() { must(r, resp.Body.Close()) })
	return resp
}

func TestDownloadFailsWithoutPartition(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		r, c := newClusterFixture(t)
		r.createSpreadTopic("hay", 30)
		r.awaitPageContains("/topic?name=hay", "Records</dt><dd>90</dd>")
		if got := strings.Count(r.assertPageContains(200, "", "/matches?name=hay&find=value", nil), "\n"); got != 90 {
			t.Errorf("download has %d lines, want 90", got)
		}

		c.Stop(3)
		r.assertPageContains(503, "Cannot read partition", "/matches?name=hay&find=value", nil)
	})
}

// Clients that do not read their downloads keep neither pages nor later downloads from working.
func TestDownloadsAreLimited(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		// JSON needs six bytes for each of these, so the download exceeds the connection's buffers.
		r.createTopic("large", slices.Repeat([]string{strings.Repeat("\x01", 500<<10)}, 8)...)
		r.createTopic("small", "needle")

		stalled := []*http.Response{r.startDownload("?name=large"), r.startDownload("?name=large")}
		r.assertPageContains(429, "already serving 2 downloads", "/matches?name=small", nil)
		r.assertPageContains(200, "1 found", "/topic?name=small&find=needle", nil)

		for _, resp := range stalled {
			body, err := io.ReadAll(resp.Body)
			if got := strings.Count(string(body), "\n"); err != nil || got != 8 {
				t.Errorf("download = %d lines, %v, want 8", got, err)
			}
		}
		r.assertPageContains(200, "needle", "/matches?name=small", nil)
	})
}

// The only number is the oldest record, so it is in the first or the last step, depending on the direction.
func TestFilterIsCheckedAcrossSearchSteps(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		r.createTopic("ids", append([]string{`{"id":5}`}, slices.Repeat([]string{`{"id":"a"}`}, 200)...)...)

		for _, from := range []string{"", "start"} {
			for filter, wantErrors := range map[string]int{`.value.id != 5`: 0, `.value.id != true`: 1} {
				var failedSteps int
				for next := "/topic" + filterQuery("ids", filter) + "&from=" + from; next != ""; {
					page := r.assertPageContains(200, "searched", next, nil)
					failedSteps += strings.Count(page, "fits no record")
					_, next, _ = strings.Cut(page, `data-next="`)
					next, _, _ = strings.Cut(next, `"`)
					next = html.UnescapeString(next)
				}
				if failedSteps != wantErrors {
					t.Errorf("search %s from %q has %d errors, want %d", filter, from, failedSteps, wantErrors)
				}
			}
		}
	})
}

func TestFilterReadsFieldsOfEveryFormat(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		for _, tc := range [][2]string{
			{"AVRO", `{"type":"record","name":"Order","fields":[{"name":"status","type":"string"}]}`},
			{"PROTOBUF", `syntax = "proto3"; message Order { string status = 1; }`},
			{"JSON", `{"type":"object"}`},
		} {
			topic := tc[0]
			r.createTopic(topic)
			r.assertPageContains(200, "The schema was registered.", "/register-schema",
				formValues("subject", topic+"-value", "type", tc[0], "schema", tc[1]))
			for _, value := range []string{`{"status":"PAID"}`, `{"status":"NEW"}`} {
				r.assertPageContains(200, "in partition 0", "/append", formValues("name", topic, "value", value))
			}

			query := filterQuery(topic, `.value.status == "PAID"`)
			r.assertPageContains(200, "2 records searched, 1 found. The search is complete.<", "/topic"+query, nil)
			r.assertPageContains(200, `"value":{"status":"PAID"},`, "/matches"+query, nil)

			query = filterQuery(topic, `.value.status == 1`)
			r.assertPageContains(200, "fits no record", "/topic"+query, nil)
			r.assertPageContains(400, "fits no record", "/matches"+query, nil)
			if topic != "JSON" {
				r.assertPageContains(400, "has only the fields status", "/matches"+filterQuery(topic, `.value.s`), nil)
			}
		}
	})
}
