package console

import (
	"fmt"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// TestDeadRecordsByKeyboard retries one record without JavaScript, and then all the others.
func TestDeadRecordsByKeyboard(t *testing.T) {
	const queue = "mailer" + injectedHTML
	r := newFixture(t, false)
	r.createTopic("emails", 1, 3)
	queues := r.client.Queues()
	_, err := queues.Create(r.ctx, queue, []string{"emails"}, map[string]string{"share.auto.offset.reset": "earliest"})
	must(t, err)

	for i := range 4 {
		_, err := r.client.AppendOnce(r.ctx, "emails", 0, client.Record{
			Key: []byte(injectedHTML), Value: fmt.Appendf(nil, `{"id":%d,"to":%q}`, i, injectedHTML),
		})
		must(t, err)
		resp, err := queues.Receive(r.ctx, &multiraftv1.ReceiveRequest{Group: queue, MaxRecords: 1, WaitMs: 10_000})
		must(t, err)
		_, err = queues.AcknowledgeWith(r.ctx, &multiraftv1.AcknowledgeRequest{
			Group: queue, Receipt: resp.GetRecords()[0].GetReceipt(), Reason: "no mailbox " + injectedHTML,
			Action: multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_REJECT,
		})
		must(t, err)
	}

	wantDead := func(count, firstOffset int64) {
		t.Helper()
		resp, err := queues.Describe(r.ctx, queue)
		must(t, err)
		if p := resp.GetPartitions()[0]; p.GetDead() != count || p.GetFirstDeadOffset() != firstOffset {
			t.Errorf("partition = %v, want %d dead records from offset %d", p, count, firstOffset)
		}
	}

	r.openPage(r.url(2, "/queue?name="+queryEscape(queue)))
	r.followByKeyboard("List dead records")
	r.waitForText("no mailbox " + injectedHTML)
	r.tabTo(`{"id":1`)
	must(t, r.browser.PressKey("Enter", "\r"))
	r.waitForText("Timestamp")
	r.checkMarkupIsText("dead-records")

	for _, step := range []struct {
		checkbox          string
		usesScripts       bool
		dead, firstOffset int64
	}{{"emails", false, 3, 1}, {"Select all", true, 0, 0}} {
		must(t, r.browser.CallDevTools("Emulation.setScriptExecutionDisabled",
			map[string]any{"value": !step.usesScripts}, nil))
		r.openPage(r.url(2, "/dead-records?name="+queryEscape(queue)))
		r.tabTo(step.checkbox)
		must(t, r.browser.PressKey(" ", " "))
		r.followByKeyboard("Retry selected")
		r.waitForText("The selected records are available again.")
		wantDead(step.dead, step.firstOffset)
	}

	r.waitForText("No dead records found.")
	r.checkNoBrowserErrors()
}
