package console_test

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const deadRecordsPath = "/dead-records?name=mailer"

// createDeadRecords creates a queue with 40 jobs in each of two partitions. Every fourth job stays
// locked, and the others are dead. It returns the values of their checkboxes, in order.
func (r *consoleFixture) createDeadRecords() (dead []string) {
	id, _, err := r.client.CreateTopic(r.ctx, "emails", 2, 1)
	must(r, err)
	for p := range 2 {
		records := make([]client.Record, 40)
		for i := range records {
			records[i].Value = fmt.Appendf(nil, "<i>job-%d-%d.", p, i)
			if i%4 != 0 {
				dead = append(dead, fmt.Sprintf("%d.%d.%d", id, p, i))
			}
		}
		_, err := r.client.AppendOnce(r.ctx, "emails", p, records...)
		must(r, err)
	}

	queues := r.client.Queues()
	_, err = queues.Create(r.ctx, "mailer", []string{"emails"},
		map[string]string{"share.auto.offset.reset": "earliest"})
	must(r, err)
	for received := 0; received < 80; {
		resp, err := queues.Receive(r.ctx, &multiraftv1.ReceiveRequest{Group: "mailer", MaxRecords: 80, WaitMs: 5000})
		must(r, err)
		for _, job := range resp.GetRecords() {
			received++
			if job.GetOffset()%4 != 0 {
				_, err := queues.AcknowledgeWith(r.ctx, &multiraftv1.AcknowledgeRequest{
					Group: "mailer", Receipt: job.GetReceipt(), Reason: "<i>no mailbox",
					Action: multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_REJECT,
				})
				must(r, err)
			}
		}
	}
	return dead
}

// listedDeadRecords follows the list's pages, and returns the values of their checkboxes.
func (r *consoleFixture) listedDeadRecords() (all []string) {
	for next := []string{"name=mailer"}; len(next) > 0; {
		page := r.assertPageContains(200, "", "/dead-records?"+next[0], nil)
		all = append(all, findAll(`name="record" value="(.*?)"`, page)...)
		next = findAll(`rel="next" href="\?(.*?)"`, page)
	}
	return all
}

func TestDeadRecordsListAndRetry(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r, awaitLine := newAuditedFixture(t)
		dead := r.createDeadRecords()
		r.userAndPassword = "root:secret"
		r.awaitPageContains(deadRecordsPath+"&page=2", "26–50 of 60", `"Attempts">1<`,
			"rejected</span> &lt;i&gt;no mailbox", "&lt;i&gt;job-0-34.", "&lt;i&gt;job-1-26.")
		if got := r.listedDeadRecords(); !slices.Equal(got, dead) {
			t.Fatalf("listed records = %q, want %q", got, dead)
		}

		for _, tc := range []struct {
			selected []string
			status   int
			text     string
		}{
			{nil, 400, "select 1 to 25 records"},
			{dead[:26], 400, "select 1 to 25 records"},
			{[]string{dead[0], dead[1] + "x"}, 400, "is invalid"},
			{[]string{dead[1], dead[59], dead[1]}, 200, "The selected records are available again."},
			{[]string{dead[1]}, 200, "Nothing was changed."},
			{[]string{dead[1], dead[2]}, 200, "Some selected records were no longer dead."},
			{[]string{dead[3], "999999.0.1"}, 404, "The retry stopped after 1 of 2 records"},
		} {
			r.assertPageContains(tc.status, tc.text, deadRecordsPath, url.Values{"record": tc.selected})
		}

		awaitLine("retry-dead-records", "root", "offset=39")
		if got, want := r.listedDeadRecords(), slices.Concat(dead[:1], dead[4:59]); !slices.Equal(got, want) {
			t.Errorf("listed records after the retries = %q, want %q", got, want)
		}
	})
}

func TestDeadRecordsFollowPermissions(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r, awaitLine := newAuditedFixture(t)
		dead := r.createDeadRecords()
		must(t, r.client.CreateUser(r.ctx, "ada", "pw", client.Allow("ada", "describe", "topic:*"),
			client.Allow("ada", "describe", "group:*")))

		for _, user := range []string{"viewer", "ada"} {
			r.userAndPassword = user + ":pw"
			r.assertPageContains(403, "stopped after 0 of 1 record", deadRecordsPath, formValues("record", dead[0]))
			awaitLine("retry-dead-records", user)
		}

		page := r.assertPageContains(200, "need the permission to read the topic", deadRecordsPath, nil)
		if strings.Contains(page, "job-") || strings.Contains(page, "no mailbox") {
			t.Errorf("the list shows records or reasons to a user who may not read the topic:\n%s", page)
		}
		if got := r.listedDeadRecords(); !slices.Equal(got, dead) {
			t.Errorf("listed records after denied retries = %q, want %q", got, dead)
		}

		r.userAndPassword = "viewer:pw"
		r.wantPageWithout(deadRecordsPath, 403, "emails")
	})
}
