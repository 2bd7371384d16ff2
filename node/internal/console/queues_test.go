package console_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestQueuePagesEscapeNamesAndEnforceACLs(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		const name, escaped = `<b>"x</b>`, "&lt;b&gt;&#34;x&lt;/b&gt;"
		path := "/queue?name=" + url.QueryEscape(name)
		r := newFixture(t, func(c *node.Config) {
			c.Authorization = true
			c.Admins = []string{"User:root"}
			c.User = "root"
			c.Password = "secret"
		})

		r.createTopic("salaries", "a", "b", "c", "d")
		must(t, r.client.CreateUser(r.ctx, "ada", "pw", client.Allow("ada", "describe", "cluster")))
		must(t, r.client.CreateUser(r.ctx, "bob", "pw", client.Allow("bob", "describe", "cluster"),
			client.Allow("bob", "describe", "group:*")))

		queues := r.client.Queues()
		_, err := queues.Create(r.ctx, name, []string{"salaries"},
			map[string]string{"share.auto.offset.reset": "earliest"})
		must(t, err)
		resp, err := queues.Receive(r.ctx, &multiraftv1.ReceiveRequest{Group: name, MaxRecords: 2, WaitMs: 5000})
		must(t, err)
		_, err = queues.Acknowledge(r.ctx, name, resp.GetRecords()[1].GetReceipt(),
			multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_REJECT)
		must(t, err)

		check := func(user string, status int, path, shown, hidden string) {
			t.Helper()
			r.userAndPassword = user
			page := r.assertPageContains(status, "", path, nil)
			if !strings.Contains(page, shown) || strings.Contains(page, hidden) {
				t.Errorf("GET %s as %s, want %q but not %q:\n%s", path, user, shown, hidden, page)
			}
		}

		for _, shown := range []string{
			escaped, "Waiting</dt><dd>2<", "Locked</dt><dd>1<", `">1</a></dd>`, "from=1", ">earliest<",
		} {
			check("root:secret", 200, path, shown, name)
		}

		check("root:secret", 200, "/queues", escaped, name)
		check("root:secret", 200, "/queues?q=other", "name contains", escaped)
		check("root:secret", 404, "/queue?name=other", "", "Waiting")
		check("ada:pw", 200, "/queues", "No queues found", escaped)
		check("ada:pw", 403, path, "", "Waiting")
		check("bob:pw", 200, "/queues", escaped, "salaries")
		check("bob:pw", 200, path, "Waiting</dt><dd>0<", "salaries")

		query := strings.TrimPrefix(path, "/queue")
		r.assertPageContains(403, "", "/pause-queue"+query, url.Values{})
		r.userAndPassword = "root:secret"
		for _, step := range [][3]string{
			{"/pause-queue", "Resume queue", "Pause queue"},
			{"/resume-queue", "Pause queue", "Paused."},
			{"/retry-queue", "Waiting</dt><dd>3<", "Retry dead records"},
		} {
			r.assertPageContains(200, "", step[0]+query, url.Values{})
			check("root:secret", 200, path, step[1], step[2])
		}
	})
}
