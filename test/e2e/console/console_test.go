package console

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/e2e/console/browser"
)

// overviewLatencyMax is the time limit for serving the overview page, regardless of the cluster's
// size.
const overviewLatencyMax = 200 * time.Millisecond

var (
	desktop     = browser.Display{Width: 1280, Height: 900}
	darkDesktop = browser.Display{Width: 1280, Height: 900, DarkMode: true}
	phone       = browser.Display{Width: 375, Height: 800, Mobile: true}
)

func readAll(resp *http.Response) (string, error) {
	defer resp.Body.Close() // A Close error does not matter after a read.
	page, err := io.ReadAll(resp.Body)
	return string(page), err
}

const injectedHTML = `"><img src=x onerror=alert(1)><script>alert(2)</script>`

func TestConsole(t *testing.T) {
	r := newFixture(t, false)
	must(t, r.browser.EmulateDisplay(desktop))
	r.checkHealthyClusterOverview()
	r.checkRecordsDisplayed()
	r.checkHTMLEscaping()
	r.submitForms()
	r.checkPageWithManyTopics()
	r.checkDeadNodeDisplayed()
	r.checkQuorumLossDisplayed()
	r.checkPageAfterServerDies()
}

func (r *fixture) checkHealthyClusterOverview() {
	r.createTopic("orders", 3, 3)
	r.createTopic("alone", 3, 1)
	r.openPage(r.url(1, "/"))
	r.waitForText("Healthy.")
	r.waitForText("orders")
	r.mu.Lock()

	bytes := 0
	for url, n := range r.transferredBytesByURL { // Map order does not affect the sum.
		bytes += max(n, 0)
		if !strings.HasPrefix(url, r.url(1, "/")) && !strings.HasPrefix(url, "data:") && url != "about:blank" {
			r.Errorf("web console requested %s, want only URLs of its own node", url)
		}
	}

	r.Logf("the first page: %d bytes, %v", bytes, r.transferredBytesByURL)
	r.mu.Unlock()

	r.checkNoBrowserErrors()
	r.screenshot("healthy", desktop)
	must(r, r.browser.PressKey("/", "/"))
	must(r, r.browser.WaitUntil(`document.activeElement.name === "q"`, time.Second))
}

func (r *fixture) checkRecordsDisplayed() {
	append := r.cluster.MrctlCommand(r.ctx, "append", "orders", "--key-separator", "\t")
	append.Stdin = strings.NewReader(
		"customer-1\t{\"amount\":12,\"currency\":\"EUR\"}\ncustomer-2\tplain\n\x00\x01\xff\n")
	out, err := append.CombinedOutput()
	if err != nil {
		r.Fatalf("mrctl append failed: %v: %s", err, out)
	}

	r.openPage(r.url(2, "/topic?name=orders"))
	r.waitForText("customer-1")
	r.waitForText("binary, 3 B")
	must(r,
		r.browser.Eval(`[...document.querySelectorAll(".records tr")].find(row => row.innerText.includes("customer-1")).querySelector("details").open = true`, nil))
	r.waitForText("\"amount\": 12,\n")
	r.openPage(r.url(2, "/topic?name=orders&find=CUSTOMER-2"))
	r.waitForText("3 records searched, 1 found. The search is complete")
	r.checkNoBrowserErrors()
}

func (r *fixture) checkHTMLEscaping() {
	id := r.createTopic("marked", 1, 3)
	append := r.cluster.MrctlCommand(r.ctx, "append", "marked", "--key", injectedHTML)
	append.Stdin = strings.NewReader(injectedHTML + "\n{\"" + "</pre><script>alert(3)</script>" + "\":1}\n")
	out, err := append.CombinedOutput()
	if err != nil {
		r.Fatalf("mrctl append failed: %v: %s", err, out)
	}

	must(r, r.commitOffset(injectedHTML, id, 0))
	for _, path := range []string{
		"/topic?name=marked",
		"/topic?name=marked&find=%3Cscript%3E",
		"/tail?name=marked",
		"/delete-group?name=" + queryEscape(injectedHTML),
		"/delete-user?name=" + queryEscape(injectedHTML),
		"/groups",
		"/group?name=" + queryEscape(injectedHTML),
		"/reset?to=end&topic=marked&group=" + queryEscape(injectedHTML),
		"/?q=" + queryEscape(injectedHTML),
		"/topic?name=" + queryEscape(injectedHTML),
	} {
		r.openPage(r.url(1, path))
		r.waitForText("<script>alert(2)</script>"[:len("<script>")])
		var images int
		must(r, r.browser.Eval(`document.querySelectorAll("img, main script, iframe").length`, &images))
		if images != 0 {
			r.Errorf("%s has %d injected HTML elements, want 0", path, images)
		}
	}

	// The last URL that this function opened names an unknown topic.
	r.ignoreHTTPErrors(http.StatusBadRequest)
	r.checkNoBrowserErrors()
}

// submitForms resets a consumer group's offsets and appends a record through the console's forms.
func (r *fixture) submitForms() {
	r.openPage(r.url(1, "/reset?to=end&topic=marked&group="+queryEscape(injectedHTML)))
	r.waitForText("The consumer group will skip 2 records.")
	must(r, r.browser.Eval(`document.querySelector("button.do").click()`, nil))
	r.waitForText("The consumer group will resume from the new offsets.")
	r.openPage(r.url(1, "/topic?name=orders"))
	must(r,
		r.browser.Eval(`document.querySelector("#append textarea").value = "by hand"; document.querySelector("#append form").requestSubmit()`, nil))
	r.waitForText("acknowledged after the quorum of nodes")
	r.waitForText("fsync")
	r.screenshot("append", desktop)
	r.checkNoBrowserErrors()
}

func (r *fixture) checkPageWithManyTopics() {
	before := r.residentBytes(1)
	topics := 10_000
	if testing.Short() {
		topics = 300
	}

	ids := make([]uint64, topics)
	inParallel(r, len(ids), func(i int) (err error) {
		ids[i], _, err = r.client.CreateTopic(r.ctx, fmt.Sprintf("tenant-%05d", i), 1, 3)
		return err
	})
	inParallel(r, topics/5, func(i int) error { return r.commitOffset(fmt.Sprintf("consumer-%04d", i), ids[i], 0) })

	unseen := r.residentBytes(1)
	r.openPage(r.url(1, "/?q=tenant&sort=size&page=7"))
	r.waitForText("151–175 of " + strings.TrimPrefix(fmt.Sprintf("%d,%03d", topics/1000, topics%1000), "0,"))
	took := r.medianLatency(r.url(1, "/"))
	r.Logf("%d topics: %v; node 1 uses %d MiB, %d before the console was opened, %d before the topics were created",
		topics, took, r.residentBytes(1)>>20, unseen>>20, before>>20)
	if took > overviewLatencyMax {
		r.Errorf("median latency of / with %d topics = %v, want at most %v", topics, took, overviewLatencyMax)
	}

	r.checkLayout("topics")
	r.openPage(r.url(1, fmt.Sprintf("/topic?name=tenant-%05d&tab=activity", topics-1)))
	r.waitForChart("Latest: 0 records/s.")
	r.openPage(r.url(1, fmt.Sprintf("/group?name=consumer-%04d", topics/5-1)))
	r.waitForChart("Latest: 0 records.")

	for _, path := range []string{
		"/?sort=replication", "/?sort=lag&q=tenant", "/groups", "/topic?name=orders", "/settings?name=orders",
		"/tail?name=orders", "/deleted", "/users", "/acls", "/node?id=2", "/node?id=2&q=tenant&page=7", "/moves",
		"/transactions", "/topics", "/group?name=consumer-0000",
	} {
		if took := r.medianLatency(r.url(1, path)); took > overviewLatencyMax {
			r.Errorf("median latency of %s with %d topics = %v, want at most %v",
				path, topics, took, overviewLatencyMax)
		}
	}

	r.checkNoBrowserErrors()
}

func (r *fixture) checkDeadNodeDisplayed() {
	_, err := r.cluster.Kill(3)
	must(r, err)
	r.openPage(r.url(1, "/"))
	r.waitForText("Node 3 is not alive.")
	r.waitForText("mrctl node remove 3 --force")
	r.waitForText("1 of 3 partitions leaderless")
	r.waitForText("3 of 3 partitions under-replicated")

	took := r.medianLatency(r.url(1, "/"))
	r.Logf("with a node down: %v", took)
	if took > overviewLatencyMax {
		r.Errorf("median latency of / with a node down = %v, want at most %v", took, overviewLatencyMax)
	}

	r.screenshot("killed", desktop)
	r.screenshot("killed-dark", darkDesktop)
	r.screenshot("killed-phone", phone)
	r.openPage(r.url(1, "/topic?name=orders"))
	r.waitForText("customer-1")
	r.click("Partitions")
	r.waitForText("under-replicated, 2 of 3 in sync")
	r.waitForText("3 (down)")
	r.checkLayout("killed-topic")
	r.checkNoBrowserErrors()
}

func (r *fixture) checkQuorumLossDisplayed() {
	_, err := r.cluster.Kill(2)
	must(r, err)
	r.openPage(r.url(1, "/"))
	r.waitForText("Node 1 cannot reach a majority of the nodes.")
	r.Logf("without a majority: %v", r.medianLatency(r.url(1, "/")))
	r.screenshot("alone", desktop)
	r.checkNoBrowserErrors()
}

// checkPageAfterServerDies checks that an open page stops showing a healthy cluster when the node
// that serves it dies.
func (r *fixture) checkPageAfterServerDies() {
	_, err := r.cluster.Kill(1)
	must(r, err)
	r.waitForText("This node is not responding.")
	must(r, r.browser.WaitUntil(`getComputedStyle(document.getElementById("health")).opacity < 1`, time.Second))
	r.screenshot("own-node-killed", desktop)
}

// residentBytes returns the resident memory of a node's process.
func (r *fixture) residentBytes(node int) int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", r.cluster.PID(node)))
	must(r, err)
	_, rest, _ := strings.Cut(string(status), "VmRSS:")
	kib, err := strconv.Atoi(strings.Fields(rest)[0])
	must(r, err)
	return kib << 10
}
