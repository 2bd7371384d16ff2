package console

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/e2e/console/browser"
)

// checkLayout saves screenshots of the current page, and checks that the page and its tables fit a
// phone and a desktop without scrolling sideways.
func (r *fixture) checkLayout(name string) {
	r.Helper()
	r.screenshot(name+"-light", desktop)
	r.screenshot(name+"-dark", darkDesktop)
	r.screenshot(name+"-phone", phone)

	for _, display := range []browser.Display{phone, desktop} {
		must(r, r.browser.EmulateDisplay(display))
		var tooWide []string
		r.eval(&tooWide,
			`[...document.querySelectorAll("html, section, .scroll:has(table)")].filter(e => e.scrollWidth > Math.min(e.clientWidth, args[0])).map(e => e.tagName + " in #" + e.closest("[id]")?.id)`, display.Width)
		if len(tooWide) > 0 {
			r.Errorf("page %s has elements wider than a screen of %d px: %v", name, display.Width, tooWide)
		}
	}
}

// addSampleData fills the cluster with topics, records and consumer groups.
func (r *fixture) addSampleData() {
	for i, name := range []string{"orders", "page-views", "payments.eu-central.settlement-confirmations.v2"} {
		id := r.createTopic(name, 3, 3)
		for n := range 30 {
			records := make([]client.Record, 2+40*i)
			for j := range records {
				records[j] = client.Record{
					TimestampMillis: time.Now().UnixMilli(),
					Key:             fmt.Appendf(nil, "customer-%d", 7*n+j),
					Headers:         []client.Header{{Key: "source", Value: []byte("checkout")}},
					Value: fmt.Appendf(nil,
						`{"order":%d,"amount":%d,"currency":"EUR","items":["book","lamp"],"note":"leave at the door"}`,
						1000+2*n+j, 12+n),
				}
			}

			_, err := r.client.AppendOnce(r.ctx, name, n%3, records...)
			must(r, err)
		}

		for p := range uint32(3) {
			must(r, r.client.CommitOffsets(r.ctx, []string{"billing", "analytics", "fraud-detection"}[i],
				&multiraftv1.OffsetToCommit{TopicId: id, Partition: p, Offset: 4}))
		}
	}

	r.createTopic("old-orders", 1, 3)
	_, err := r.client.DeleteTopic(r.ctx, "old-orders")
	must(r, err)
}

func (r *fixture) addSampleUsers() {
	must(r, r.client.CreateUser(r.ctx, "billing", "a", client.Allow("billing", "read", "topic:orders"),
		client.Allow("billing", "read", "group:*"), client.Deny("billing", "all", "topic:payments.*")))
	must(r, r.client.CreateUser(r.ctx, "checkout-service", "", client.Allow("checkout-service", "describe", "cluster")))
}

func TestLayoutOfEveryPage(t *testing.T) {
	r := newFixture(t, true)
	r.addSampleData()
	r.addSampleUsers()
	r.createDeadJobs(2)
	r.actAs(loginAs("root", rootPassword))

	// These pages show only recent traffic.
	for _, p := range [][3]string{
		{"traffic", "/traffic", "Busiest partitions"},
		{"topic-activity", "/topic?name=orders&tab=activity", "Latest producers and consumers"},
		{"topic-list-traffic", "/topics", " ago"},
		{"clients", "/clients", "grpc-go/"},
	} {
		ctx := metadata.AppendToOutgoingContext(r.ctx, "multiraft-client-id", strings.Repeat("checkout_service", 4))
		_, err := r.client.AppendOnce(ctx, "orders", 0, client.Record{Value: make([]byte, 100_000)})
		must(t, err)
		r.openPage(r.url(1, p[1]))
		r.waitForText(p[2])
		r.checkLayout(p[0])
	}

	for _, p := range []struct{ name, path, link string }{
		{"settings", "/settings?name=orders", ""},
		{"edit-setting", "/edit-setting?name=orders&setting=retention.ms", ""},
		{"confirm-setting", "/edit-setting?name=orders&setting=retention.ms", "Reset to default"},
		{"add-partitions", "/add-partitions?name=orders", ""},
		{"delete-topic", "/delete-topic?name=payments.eu-central.settlement-confirmations.v2", ""},
		{"deleted", "/deleted", ""},
		{"undelete-topic", "/deleted", "Undelete"},
		{"topic-partitions", "/topic?name=orders", "Partitions"},
		{"tail", "/tail?name=orders", ""},
		{"users", "/users", ""},
		{"create-user", "/create-user", ""},
		{"set-password", "/users", "Change password"},
		{"delete-user", "/users", "Delete"},
		{"acls", "/acls", ""},
		{"queues", "/queues", ""},
		{"retry-queue", "/retry-queue?name=mailer", ""},
		{"set-groups", "/users", "Change groups"},
		{"remove-acl", "/acls", "Remove"},
		{"delete-group", "/delete-group?name=billing", ""},
		{"reset", "/reset?group=billing&topic=orders&to=latest", ""},
		{"error", "/topic?name=none", ""},
		{"group", "/group?name=billing", ""},
	} {
		r.openPage(r.url(1, p.path))
		if p.link != "" {
			r.click(p.link)
		}
		r.checkLayout(p.name)
	}

	r.openPage(r.url(1, "/add-acl"))
	r.fillFormFields(map[string]string{"principal": "billing", "resource": "a*b"})
	r.click("Add ACL")
	r.checkLayout("add-acl")
	r.openPage(r.url(1, "/topic?name=orders"))
	r.eval(nil, `document.querySelectorAll(".records details")[1].open = true`)
	r.fillFormFields(map[string]string{"key": "customer-1"})
	r.checkLayout("topic")

	var share float64
	r.eval(&share, `document.querySelector("[open] .whole").offsetWidth / document.querySelector(".records").offsetWidth`)
	if share < 0.99 {
		r.Errorf("an expanded record uses %.2f of the table's width, want all of it", share)
	}

	r.click("Append")
	r.checkLayout("trace")
	r.openPage(r.url(1, "/"))
	r.waitForText("Healthy.")
	r.waitForText("fraud-detection")
	r.waitForChart("Peak")
	r.checkLayout("overview")
	r.openPage(r.url(1, "/groups"))
	r.checkLayout("groups")
}
