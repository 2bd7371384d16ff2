package page

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/page/browser"
)

// enough is how long the first page may take, however much there is.
const enough = 200 * time.Millisecond

var (
	desk  = browser.Look{Width: 1100, Height: 900}
	night = browser.Look{Width: 1100, Height: 900, Dark: true}
	phone = browser.Look{Width: 390, Height: 800, Phone: true}
)

func readAll(resp *http.Response) (string, error) {
	defer resp.Body.Close() // read only
	page, err := io.ReadAll(resp.Body)
	return string(page), err
}

const markup = `"><img src=x onerror=alert(1)><script>alert(2)</script>`

func TestThePage(t *testing.T) {
	r := newRig(t)
	must(t, r.browser.As(desk))
	r.healthy()
	r.records()
	r.markup()
	r.changes()
	r.overview()
	r.manyTopics()
	r.nodeKilled()
	r.noMajority()
	r.ownNodeKilled()
}

func (r *rig) healthy() {
	r.topic("orders", 3, 3)
	r.topic("alone", 3, 1)
	r.open(r.url(1, "/"))
	r.until("Healthy.")
	r.until("orders")
	r.mu.Lock()
	bytes := 0
	for url, n := range r.requests { // in any order
		if bytes += max(n, 0); !strings.HasPrefix(url, r.url(1, "/")) && !strings.HasPrefix(url, "data:") && url != "about:blank" {
			r.Errorf("the page asks for %s", url)
		}
	}
	r.Logf("the first page: %d bytes, %v", bytes, r.requests)
	r.mu.Unlock()
	r.quiet()
	r.picture("healthy", desk)
	must(r, r.browser.Press("/", "/"))
	must(r, r.browser.Until(`document.activeElement.name === "q"`, time.Second))
}

// overview is how the page looks on a usual day.
func (r *rig) overview() {
	r.open(r.url(2, "/"))
	r.until("Healthy.")
	r.picture("overview", desk)
}

func (r *rig) records() {
	append := r.cluster.Ctl(r.ctx, "append", "orders", "--key-separator", "\t")
	append.Stdin = strings.NewReader("customer-1\t{\"amount\":12,\"currency\":\"EUR\"}\ncustomer-2\tplain\n\x00\x01\xff\n")
	out, err := append.CombinedOutput()
	if err != nil {
		r.Fatalf("%v: %s", err, out)
	}
	r.open(r.url(2, "/topic?name=orders"))
	r.until("customer-1")
	r.until("binary, 3 B")
	must(r, r.browser.Eval(`[...document.querySelectorAll(".records details")].find(d => d.innerText.includes("customer-1")).open = true`, nil))
	r.until("\"amount\": 12,\n")
	r.open(r.url(2, "/topic?name=orders&find=CUSTOMER-2"))
	r.until("3 records searched, 1 found. The search is complete")
	r.quiet()
}

func (r *rig) markup() {
	id := r.topic("marked", 1, 3)
	append := r.cluster.Ctl(r.ctx, "append", "marked", "--key", markup)
	append.Stdin = strings.NewReader(markup + "\n{\"" + "</pre><script>alert(3)</script>" + "\":1}\n")
	out, err := append.CombinedOutput()
	if err != nil {
		r.Fatalf("%v: %s", err, out)
	}
	must(r, r.commit(markup, id, 0))
	for _, path := range []string{"/topic?name=marked", "/topic?name=marked&find=%3Cscript%3E", "/groups", "/group?name=" + escaped(markup), "/reset?to=end&topic=marked&group=" + escaped(markup),
		"/?q=" + escaped(markup), "/topic?name=" + escaped(markup)} {
		r.open(r.url(1, path))
		r.until("<script>alert(2)</script>"[:len("<script>")])
		var images int
		must(r, r.browser.Eval(`document.querySelectorAll("img, main script, iframe").length`, &images))
		if images != 0 {
			r.Errorf("%s has markup of others in it", path)
		}
	}
	r.mu.Lock()
	r.faults = withoutStatus(r.faults) // the last page says that there is no such topic
	r.mu.Unlock()
	r.quiet()
}

// changes sets a group's position, and appends a record, as somebody does who clicks.
func (r *rig) changes() {
	r.open(r.url(1, "/reset?to=end&topic=marked&group="+escaped(markup)))
	r.until("The consumer group will skip 2 records.")
	must(r, r.browser.Eval(`document.querySelector("button.do").click()`, nil))
	r.until("The consumer group will resume from the new offsets.")
	r.open(r.url(1, "/topic?name=orders"))
	must(r, r.browser.Eval(`document.querySelector("#append textarea").value = "by hand"; document.querySelector("#append form").requestSubmit()`, nil))
	r.until("acknowledged after the quorum of nodes")
	r.until("fsync")
	r.picture("append", desk)
	r.quiet()
}

func (r *rig) manyTopics() {
	before, topics := r.resident(1), 10_000
	if testing.Short() {
		topics = 300
	}
	ids := make([]uint64, topics)
	r.many(len(ids), func(i int) (err error) {
		ids[i], _, err = r.client.CreateTopic(r.ctx, fmt.Sprintf("tenant-%05d", i), 1, 3)
		return err
	})
	r.many(topics/5, func(i int) error { return r.commit(fmt.Sprintf("consumer-%04d", i), ids[i], 0) })
	unseen := r.resident(1)
	r.open(r.url(1, "/?q=tenant&sort=size&page=7"))
	r.until("151–175 of " + strings.TrimPrefix(fmt.Sprintf("%d,%03d", topics/1000, topics%1000), "0,"))
	took := r.median(r.url(1, "/"))
	r.Logf("%d topics: %v; node 1 has %d MiB, %d before anybody looked, %d before there were topics", topics, took, r.resident(1)>>20, unseen>>20, before>>20)
	if took > enough {
		r.Errorf("the first page takes %v with %d topics", took, topics)
	}
	r.picture("topics", desk)
	r.quiet()
}

func (r *rig) nodeKilled() {
	_, err := r.cluster.Kill(3)
	must(r, err)
	r.open(r.url(1, "/"))
	r.until("Node 3 is not alive.")
	r.until("mrctl node remove 3 --force")
	r.until("1 of 3 partitions leaderless")
	took := r.median(r.url(1, "/"))
	r.Logf("with a node down: %v", took)
	if took > enough {
		r.Errorf("the first page takes %v with a node down", took)
	}
	r.picture("killed", desk)
	r.picture("killed-dark", night)
	r.picture("killed-phone", phone)
	r.quiet()
}

func (r *rig) noMajority() {
	_, err := r.cluster.Kill(2)
	must(r, err)
	r.open(r.url(1, "/"))
	r.until("Node 1 cannot reach a majority of the nodes.")
	r.Logf("without a majority: %v", r.median(r.url(1, "/")))
	r.picture("alone", desk)
	r.quiet()
}

// ownNodeKilled: who looks at the page of the node that dies must not go on reading that all is well.
func (r *rig) ownNodeKilled() {
	_, err := r.cluster.Kill(1)
	must(r, err)
	r.until("This node is not responding.")
	must(r, r.browser.Until(`getComputedStyle(document.getElementById("health")).opacity < 1`, time.Second))
	r.picture("own-node-killed", desk)
}

// resident is the memory of a node's process.
func (r *rig) resident(node int) int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", r.cluster.PID(node)))
	must(r, err)
	_, rest, _ := strings.Cut(string(status), "VmRSS:")
	kib, err := strconv.Atoi(strings.Fields(rest)[0])
	must(r, err)
	return kib << 10
}
