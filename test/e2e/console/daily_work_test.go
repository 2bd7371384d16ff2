package console

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// chartWaitMax allows for a sample that precedes the data, and for the two samples of a rate.
const chartWaitMax = 2 * time.Minute

// TestDailyWork checks the addresses, the search, the forms for records and schemas, and the
// charts. Every name that can hold markup does.
func TestDailyWork(t *testing.T) {
	kafkaAddrs := []string{testkit.ReserveAddr(t), testkit.ReserveAddr(t), testkit.ReserveAddr(t)}
	r := newFixture(t, false, func(c *localcluster.Config) {
		for i, addr := range kafkaAddrs {
			c.NodeFlags[i+1] = []string{"--kafka-addr", addr}
		}
	})

	id := r.createTopic("orders", 3, 3)
	var values []string
	for i := range 520 {
		values = append(values, fmt.Sprint(injectedHTML, " needle-", i))
		record := client.Record{TimestampMillis: int64(i + 1), Value: []byte(values[i])}
		_, err := r.client.AppendOnce(r.ctx, "orders", i*i%7%3, client.Record{TimestampMillis: int64(i + 1)}, record)
		must(t, err)
	}

	must(t, r.commitOffset(injectedHTML, id, 0))
	_, err := r.client.Queues().Create(r.ctx, "jobs"+injectedHTML, []string{"orders"},
		map[string]string{"share.auto.offset.reset": "earliest"})
	must(t, err)

	r.openPage(r.url(1, "/"))
	r.waitForText(fmt.Sprintf("%s,%s,%s", kafkaAddrs[0], kafkaAddrs[1], kafkaAddrs[2]))
	r.waitForText(r.url(1, "/registry"))
	r.checkLayout("addresses")
	r.navigate(func() { r.eval(nil, `document.querySelector("#menu a[href='/topics']").click()`) })
	r.waitForText("orders")
	r.checkLayout("topic-list")

	slices.Reverse(values)
	r.checkSearchContinues(values)
	r.checkCharts()
	r.checkRecordAndSchemaForms()
	r.checkNoBrowserErrors()
}

// holdFetches makes each request of the page's script wait until the test calls held.shift()(), or
// sets isReleased. settled counts the responses that the script has processed.
const holdFetches = `if (/find=|filter=/.test(location.search) && !location.search.includes("resume=")) {
	const realFetch = fetch;
	Object.assign(window, {held: [], settled: 0, isReleased: false});
	window.fetch = async (url) => {
		if (!isReleased) await new Promise(resolve => held.push(resolve));
		const response = await realFetch(url), text = await response.text();
		setTimeout(() => settled++);
		return {status: response.status, text: async () => text};
	};
}`

func (r *fixture) shownValues() (values []string) {
	r.eval(&values, `[...document.querySelectorAll(".records summary")].map(e => e.textContent)`)
	return values
}

// checkSearchContinues checks a search whose matches are want.
func (r *fixture) checkSearchContinues(want []string) {
	must(r, r.browser.CallDevTools("Page.addScriptToEvaluateOnNewDocument", map[string]any{"source": holdFetches}, nil))
	r.openPage(r.url(2, "/topic?name=orders&find=needle"))
	r.eval(nil, "held.shift()()")
	must(r, r.browser.WaitUntil("settled === 1", testkit.Timeout))
	r.checkMarkupIsText("search")

	r.eval(nil, `document.getElementById("stop").click(); held.shift()()`)
	must(r, r.browser.WaitUntil("settled === 2", testkit.Timeout))
	var requests int
	r.eval(&requests, "held.length")
	if got := r.shownValues(); requests != 0 || len(got) <= 25 || len(got) > 50 {
		r.Fatalf("after two steps and Stop: %d matches and %d requests, want 26 to 50 and 0", len(got), requests)
	}

	r.eval(nil, `isReleased = true; document.getElementById("stop").click()`)
	r.waitForText("Continue the search")
	got := r.shownValues()
	r.click("Continue the search")
	r.waitForText("Newest first: 1,040 records searched, 520 found. The search is complete.")
	if got = append(got, r.shownValues()...); !slices.Equal(got, want) {
		r.Errorf("matches of the search = %q, want %q", got, want)
	}

	must(r, r.browser.CallDevTools("Emulation.setScriptExecutionDisabled", map[string]any{"value": true}, nil))
	r.openPage(r.url(2, "/topic?name=orders&find=needle"))
	got = r.shownValues()
	r.click("Continue the search")
	if got = append(got, r.shownValues()...); len(got) <= 25 || !slices.Equal(got, want[:len(got)]) {
		r.Errorf("matches of two steps without JavaScript = %q, want the newest ones", got)
	}
	must(r, r.browser.CallDevTools("Emulation.setScriptExecutionDisabled", map[string]any{"value": false}, nil))
}

// waitForChart waits until the page has refreshed itself with a chart whose caption contains text.
func (r *fixture) waitForChart(text string) {
	r.Helper()
	err := r.browser.WaitUntil(fmt.Sprintf(
		`document.querySelector("figure:has(polyline) figcaption")?.textContent.includes(%q)`, text), chartWaitMax)
	if err != nil {
		var shown string
		r.eval(&shown, `[...document.querySelectorAll("figure, #stale:not([hidden])")].map(e => e.outerHTML).join()`)
		r.Fatalf("%v; the page shows %s", err, shown)
	}
}

func (r *fixture) checkCharts() {
	r.openPage(r.url(3, "/group?name="+queryEscape(injectedHTML)))
	r.waitForText("Total lag: 150 records.")
	r.waitForText("890 unread records in 2 partitions")
	r.waitForChart("Latest: 150 records.")
	r.checkMarkupIsText("group-chart")

	r.openPage(r.url(3, "/queue?name="+queryEscape("jobs"+injectedHTML)))
	r.waitForChart("Latest: 1,040 records.")
	r.checkMarkupIsText("queue-chart")

	r.openPage(r.url(3, "/topic?name=orders&tab=activity"))
	r.waitForChart("Latest: 0 records/s.")
	r.checkMarkupIsText("topic-chart")
}

func (r *fixture) checkRecordAndSchemaForms() {
	r.openPage(r.url(1, "/topic?name=orders"))
	r.fillFormFields(map[string]string{"value": "by hand", "headers": "\n<img src>: " + injectedHTML + "\n"})
	r.checkLayout("append-form")
	r.click("Append")
	r.openPage(r.url(1, "/topic?name=orders"))
	r.waitForText("by hand")
	r.eval(nil, `document.querySelector(".records details").open = true`)
	r.waitForText("<img src>")
	r.checkMarkupIsText("headers")

	r.click("Delete records")
	r.fillFormFields(map[string]string{"before": "end"})
	r.checkLayout("delete-records")
	r.click("Review deletion")
	r.waitForText("Up to 1,041 records in 3 partitions")
	r.checkLayout("confirm-delete-records")

	r.openPage(r.url(1, "/schemas"))
	r.click("Register a schema")
	r.fillFormFields(map[string]string{
		"subject": injectedHTML,
		"type":    "PROTOBUF",
		"schema":  "syntax = \"proto3\";\n\n// </textarea>" + injectedHTML + "\nmessage Order { string id = 1; }\n",
	})
	r.click("Register schema")
	r.waitForText("The schema was registered.")
	r.checkMarkupIsText("subject")
	r.click("Register a new version")
	r.checkLayout("register-schema")
	r.click("Register schema")
	r.waitForText("Nothing was changed.")
}

// recordAndSchemaActions returns the actions on the topic "events" that checkAllActions creates.
func (r *fixture) recordAndSchemaActions() []consoleAction {
	type values = map[string]string
	const topic = "/delete-records?name=events&offsets=3"
	return []consoleAction{
		{"delete records", topic, nil, values{"confirm": "events"}, "Delete records", "The records were deleted.",
			func() bool { return r.describeTopic("events").GetPartitions()[0].GetLogStart() == 3 }},
		{"register a schema", "/schemas", []string{"Register a schema"},
			values{"subject": "other-value", "schema": `"string"`}, "Register schema", "The schema was registered.",
			func() bool {
				return r.topicExists("_schemas") &&
					r.describeTopic("_schemas").GetPartitions()[0].GetHighWatermark() > 0
			}},
	}
}
