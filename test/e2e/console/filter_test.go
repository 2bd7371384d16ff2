package console

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// download fetches the file behind the link "Download all matches".
func (r *fixture) download() (lines []string) {
	r.eval(&lines, `fetch(document.querySelector("a.download").href).then(response => response.text()).then(text => text.trimEnd().split("\n"))`)
	return lines
}

// TestFilterByKeyboard reaches a topic, filters its records and opens a match without a pointer.
func TestFilterByKeyboard(t *testing.T) {
	r := newFixture(t, false)
	r.createTopic("orders", 3, 3)
	r.createTopic("_state", 1, 3)
	for i := range 12 {
		record := client.Record{
			TimestampMillis: time.Now().UnixMilli(),
			Key:             []byte(injectedHTML),
			Headers:         []client.Header{{Key: injectedHTML, Value: []byte(injectedHTML)}},
			Value: fmt.Appendf(nil, `{"status": %q, "cents": %d, "gift": false, %[3]q: %[3]q}`,
				[]string{"PAID", "NEW"}[i%2], 100*i, injectedHTML),
		}
		if i == 11 {
			record.Value = []byte(injectedHTML)
		}
		_, err := r.client.AppendOnce(r.ctx, "orders", i%3, record)
		must(t, err)
	}

	r.openPage(r.url(1, "/"))
	r.followByKeyboard("Topics")
	r.waitForText("Show 1 internal topic")
	r.followByKeyboard("orders")
	r.checkMarkupIsText("records")

	var top int
	r.eval(&top, `Math.round(document.querySelector(".records").getBoundingClientRect().top + scrollY)`)
	t.Logf("the records start %d px down", top)
	if top > 350 {
		t.Errorf("the records start %d px down, want at most 350", top)
	}

	r.submitByKeyboard("Search keys", `"status":"PAID"`)
	r.waitForText("12 records searched, 0 found")
	r.checkLayout("filter-hint")
	r.followByKeyboard(`.value.status == "PAID"`)
	r.waitForText("6 found. The search is complete. The filter could not be applied to 1 record.")
	r.waitForText("partition 2, offset 3")
	if lines := r.download(); len(lines) != 7 || !strings.HasPrefix(lines[6], `{"warning":`) {
		t.Errorf("download = %q, want 6 records and a warning", lines)
	}

	r.tabTo(`{"status": "PAID"`)
	must(t, r.browser.PressKey("Enter", "\r"))
	r.waitForText(`"gift": false,` + "\n")
	r.checkMarkupIsText("filter")

	var colors int
	r.eval(&colors, `new Set([...document.querySelectorAll("[open] pre, [open] pre span")].map(e => getComputedStyle(e).color)).size`)
	if colors != 4 {
		t.Errorf("an expanded JSON value has %d colors, want 4", colors)
	}

	r.submitByKeyboard("Filter by field", ".value.status == "+injectedHTML)
	r.waitForText("Invalid filter at position")
	r.checkMarkupIsText("filter-invalid")

	r.followByKeyboard("Partitions")
	r.waitForText("End offset")
	r.checkLayout("partitions")
	r.checkNoBrowserErrors()
}

func TestFilterFindsOneInAMillion(t *testing.T) {
	const records, perBatch, needle = 1_000_000, 2000, 4321
	r := newFixture(t, false)
	r.createTopic("orders", 3, 3)
	for first := 0; first < records; first += perBatch {
		batch := make([]client.Record, perBatch)
		for i := range batch {
			batch[i].TimestampMillis = time.Now().UnixMilli()
			batch[i].Value = fmt.Appendf(nil,
				`{"order": %d, "status": "PAID", "currency": "EUR", "items": ["book", "lamp"], "cents": 1250}`, first+i)
		}
		_, err := r.client.AppendOnce(r.ctx, "orders", first/perBatch%3, batch...)
		must(t, err)
	}

	// The search begins with the newest record, so it finds this one late.
	page := r.url(1, "/topic?name=orders&filter="+queryEscape(fmt.Sprint(".value.order == ", needle)))
	const percent = `document.querySelector("progress").value`
	const complete = "1,000,000 records searched, 1 found. The search is complete."
	must(t, r.browser.CallDevTools("Page.addScriptToEvaluateOnNewDocument", map[string]any{"source": holdFetches}, nil))
	r.openPage(page)

	var before, stopped struct{ Percent, Requests int }
	const state = "({percent: " + percent + ", requests: held.length})"
	r.eval(&before, state)
	r.checkLayout("filter-progress")

	r.tabTo("Stop")
	must(t, r.browser.PressKey("Enter", "\r"))
	r.eval(nil, "held.shift()()")
	must(t, r.browser.WaitUntil("settled === 1", testkit.Timeout))
	if r.eval(&stopped, state); stopped.Percent != before.Percent || stopped.Requests != 0 {
		t.Errorf("after Stop: %+v, want %d %% and no request", stopped, before.Percent)
	}

	must(t, r.browser.PressKey("Enter", "\r"))
	r.eval(nil, "held.shift()()")
	must(t, r.browser.WaitUntil(fmt.Sprint("settled === 2 && ", percent, " > ", before.Percent), testkit.Timeout))
	r.eval(nil, "isReleased = true; held.shift()?.()")
	r.waitForText(complete)

	began := time.Now()
	r.openPage(page)
	r.eval(nil, "isReleased = true; held.shift()()")
	r.waitForText(complete)
	t.Logf("the search took %v", time.Since(began))

	want := fmt.Sprintf(`: %d,`, needle)
	if got := r.shownValues(); len(got) != 1 || !strings.Contains(got[0], want) {
		t.Errorf("matches = %q, want order %d", got, needle)
	}

	began = time.Now()
	if got := r.download(); len(got) != 1 || !strings.Contains(got[0], want) {
		t.Errorf("download = %q, want order %d", got, needle)
	}
	t.Logf("the download took %v", time.Since(began))
	r.checkNoBrowserErrors()
}
