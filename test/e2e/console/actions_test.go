package console

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/partitioner"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// identityHeaders holds the HTTP headers that identify a user. The browser adds them to every
// request.
type identityHeaders map[string]string

func loginAs(user, password string) identityHeaders {
	return identityHeaders{"Authorization": "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))}
}

func (r *fixture) actAs(who identityHeaders) {
	r.Helper()
	must(r, r.browser.CallDevTools("Network.setExtraHTTPHeaders", map[string]any{"headers": who}, nil))
}

// eval runs a script in the page and decodes its last value. The script can use the array args.
func (r *fixture) eval(result any, script string, args ...any) {
	r.Helper()
	encoded, err := json.Marshal(args)
	must(r, err)
	must(r, r.browser.Eval(fmt.Sprintf("{ const args = %s; %s }", encoded, script), result))
}

// click clicks the last visible link or button whose text starts with label, and waits for the next
// page.
func (r *fixture) click(label string) {
	r.Helper()
	r.navigate(func() {
		r.eval(nil,
			`[...document.querySelectorAll("main a, main button")].findLast(e => e.checkVisibility() && e.textContent.startsWith(args[0])).click()`, label)
	})
}

// fillFormFields expands the page's collapsed forms, and sets each visible field that is named in
// values. A page can have two fields named "partition": a number input, and a drop-down list that
// filters records. Only the number input is set.
func (r *fixture) fillFormFields(values map[string]string) {
	r.Helper()
	r.eval(nil, `document.querySelectorAll("details:has(form)").forEach(d => d.open = true);
		Object.entries(args[0] ?? {}).forEach(([name, value]) => [...document.getElementsByName(name)].find(e => e.checkVisibility() && (name != "partition" || e.type == "number")).value = value)`, values)
}

func (r *fixture) checkHTTPStatus(want int) {
	r.Helper()
	var got struct {
		Status int
		Text   string
	}
	r.eval(&got,
		`({status: performance.getEntriesByType("navigation")[0].responseStatus, text: document.body.innerText})`)
	if got.Status != want {
		r.Fatalf("HTTP status = %d, want %d; page text:\n%s", got.Status, want, got.Text)
	}
}

// consoleAction is an operation that a user performs in the web console.
type consoleAction struct {
	name         string
	path         string   // the page on which the user starts
	linksToClick []string // text of the links to click to reach the form
	formValues   map[string]string
	button       string
	resultText   string
	tookEffect   func() bool // reports whether the action has taken effect in the cluster
}

// runAction submits the form of an action twice: first as the denied user, then as the allowed
// user. Both times, the form is opened as the allowed user. This tests that the console authorizes
// the submission, and does not merely hide the form.
func (r *fixture) runAction(a consoleAction, allowed, denied identityHeaders) {
	for _, isAllowed := range []bool{false, true} {
		r.actAs(allowed)
		r.openPage(r.url(2, a.path))
		for _, link := range a.linksToClick {
			r.click(link)
		}

		r.fillFormFields(a.formValues)
		if isAllowed {
			r.click(a.button)
			r.checkHTTPStatus(http.StatusOK)
			r.waitForText(a.resultText)
		} else {
			r.actAs(denied)
			r.click(a.button)
			r.checkHTTPStatus(http.StatusForbidden)
		}

		if a.tookEffect() != isAllowed {
			r.Fatalf("action %s took effect in the cluster = %v, want %v", a.name, !isAllowed, isAllowed)
		}
	}
	r.Log("denied and allowed:", a.name)
}

// TestActionsWithoutAuthorization checks the web console's operations with authorization disabled.
// They must be allowed for a client that connects directly, and denied for a client behind a proxy.
// The test submits the forms with JavaScript turned off.
func TestActionsWithoutAuthorization(t *testing.T) {
	r := newFixture(t, false)
	must(t, r.client.PrepareAuthorization(r.ctx))
	r.checkAllActions(identityHeaders{}, identityHeaders{"X-Forwarded-For": "192.0.2.1"}, false)
}

// TestActionsWithACLs checks the web console's operations with authorization enabled. They must be
// denied to a user who may only describe topics and consumer groups. They must be allowed to a user
// who has the necessary ACLs but is not a super user.
func TestActionsWithACLs(t *testing.T) {
	r := newFixture(t, true)
	must(t, r.client.CreateUser(r.ctx, "operator", "a", client.Allow("operator", "all", "topic:*"),
		client.Allow("operator", "all", "group:*"), client.Allow("operator", "all", "cluster")))
	must(t, r.client.CreateUser(r.ctx, "viewer", "b", client.Allow("viewer", "describe", "topic:*"),
		client.Allow("viewer", "describe", "group:*")))
	r.checkAllActions(loginAs("operator", "a"), loginAs("viewer", "b"), true)

	// The user "writer" may append, but may not view the append's trace. The console must still
	// confirm the append.
	must(t, r.client.CreateUser(r.ctx, "writer", "c", client.Allow("writer", "write", "topic:events")))
	r.runAction(consoleAction{
		"append without the permission to read",
		"/topic?name=events", nil, map[string]string{"partition": "2"}, "Append", "The record was appended.",
		func() bool { return r.describeTopic("events").GetPartitions()[2].GetHighWatermark() == 1 },
	}, loginAs("writer", "c"), loginAs("viewer", "b"))
}

func (r *fixture) checkAllActions(allowed, denied identityHeaders, useScripts bool) {
	must(r, r.browser.CallDevTools("Emulation.setScriptExecutionDisabled", map[string]any{"value": !useScripts}, nil))
	id := r.createTopic("events", 2, 3)
	for p := range 2 {
		records := make([]client.Record, 20)
		for i := range records {
			records[i].Value = fmt.Appendf(nil, "secret-%d-%d.", p, i)
		}

		_, err := r.client.AppendOnce(r.ctx, "events", p, records...)
		must(r, err)
		must(r, r.client.CommitOffsets(r.ctx, "billing", &multiraftv1.OffsetToCommit{
			TopicId:   id,
			Partition: uint32(p),
			Offset:    5,
		}))
	}

	r.awaitLeadersKnown(2, "events")
	r.checkReadOnlyActions(allowed, denied)
	actions := slices.Concat(r.topicActions(), r.consumerGroupActions(), r.userAndACLActions(),
		r.recordAndSchemaActions())
	for _, a := range actions {
		r.runAction(a, allowed, denied)
	}

	must(r, r.browser.CallDevTools("Emulation.setScriptExecutionDisabled", map[string]any{"value": false}, nil))
	r.checkLiveTail(allowed, denied)
	r.checkDownload(denied, false)
	r.checkDownload(allowed, true)
	r.ignoreHTTPErrors(http.StatusForbidden)
	r.checkNoBrowserErrors()
}

func (r *fixture) describeTopic(topic string) *multiraftv1.DescribeResponse {
	r.Helper()
	d, err := r.client.Describe(r.ctx, topic, true)
	must(r, err)
	return d
}

// awaitLeadersKnown waits until a node's replicas of a new topic have learned who leads them.
func (r *fixture) awaitLeadersKnown(node uint64, topic string) {
	for _, p := range r.describeTopic(topic).GetPartitions() {
		testkit.Eventually(r.T, "the replica knows its leader", func() bool {
			status, err := r.client.NodeStatus(r.ctx, node, p.GetGroupId())
			must(r, err)
			return len(status.GetReplicas()) == 1 && status.GetReplicas()[0].GetLeader() != 0
		})
	}
}

func (r *fixture) topicExists(name string) bool {
	all, err := r.client.ListTopics(r.ctx)
	must(r, err)
	return slices.ContainsFunc(all, func(t *multiraftv1.TopicSummary) bool { return t.GetName() == name })
}

// lastRecordValue returns the value of the last record in a partition.
func (r *fixture) lastRecordValue(topic string, partition int) (value string) {
	reader, err := r.client.NewReader(r.ctx, topic, client.ReadConfig{Partition: uint32(partition)})
	must(r, err)
	for record, err := range reader.All(r.ctx) {
		must(r, err)
		value = string(record.Value)
	}
	must(r, reader.Close())
	return value
}

func (r *fixture) topicActions() []consoleAction {
	type values = map[string]string
	const page = "/topic?name=fresh"
	compression := func() string {
		for _, s := range r.describeTopic("fresh").GetSettings() {
			if s.GetName() == "compression.type" {
				return s.GetValue()
			}
		}
		return ""
	}

	var firstLeader uint64
	return []consoleAction{
		{"create a topic", "/", nil, values{"name": "fresh", "partitions": "1"}, "Create", "Replication factor",
			func() bool { return r.topicExists("fresh") }},
		{"transfer leadership", page, []string{"Partitions"}, nil, "node ", "Partitions", func() bool {
			leader := r.describeTopic("fresh").GetPartitions()[0].GetLeader()
			if firstLeader == 0 {
				firstLeader = leader
			}
			return leader != firstLeader
		}},
		{"add partitions", page, []string{"Add partitions"}, values{"partitions": "6", "confirm": "fresh"},
			"Add partitions", "The partitions were added.",
			func() bool { return len(r.describeTopic("fresh").GetPartitions()) == 6 }},
		{"append by key",
			page, nil, values{"key": "cust-39", "value": "one\ntwo"}, "Append", "acknowledged after the quorum",
			func() bool { return r.lastRecordValue("fresh", partitioner.Of([]byte("cust-39"), 6)) == "one\ntwo" }},
		{"change a setting", "/edit-setting?name=fresh&setting=compression.type", nil, values{"value": "zstd"},
			"Change setting", "zstd", func() bool { return compression() == "zstd" }},
		{"reset a setting", "/edit-setting?name=fresh&setting=compression.type", nil, nil, "Reset to default",
			"The setting was changed.", func() bool { return compression() == "" }},
		{"change the retention", "/edit-setting?name=fresh&setting=retention.ms&value=1h&reviewed=1", nil,
			values{"confirm": "fresh"}, "Change setting", "retention.ms is now 1 hour.",
			func() bool { return r.describeTopic("fresh").GetRetentionMs() == 3600000 }},
		{"delete a topic", page, []string{"Delete topic"}, values{"confirm": "fresh"}, "Delete topic",
			"The topic was deleted.", func() bool { return !r.topicExists("fresh") }},
		{"undelete a topic", "/", []string{"Deleted topics", "Undelete"}, nil, "Undelete topic",
			"The topic was undeleted.", func() bool { return r.topicExists("fresh") }},
	}
}

func (r *fixture) consumerGroupActions() []consoleAction {
	committed := func(want ...int64) func() bool {
		return func() bool {
			g, err := r.client.DescribeConsumerGroup(r.ctx, "billing")
			must(r, err)
			return slices.EqualFunc(g.GetPositions(), want, func(p *multiraftv1.ConsumerPosition, offset int64) bool {
				return p.GetCommitted() == offset
			})
		}
	}

	const preview = "/reset?group=billing&topic=events"
	return []consoleAction{
		{"reset one partition", preview + "&partition=1&to=%2B3", nil, nil, "Reset offsets", "The offsets were reset.",
			committed(5, 8)},
		{"reset all partitions", preview + "&to=latest", nil, nil, "Reset offsets", "The offsets were reset.",
			committed(20, 20)},
		{"delete a consumer group", "/group?name=billing", []string{"Delete consumer group"},
			map[string]string{"confirm": "billing"}, "Delete consumer group", "was deleted.", func() bool {
				all, err := r.client.ListConsumerGroups(r.ctx)
				must(r, err)
				return len(all) == 0
			}},
		{"add a partition to a consumed topic", "/topic?name=events", []string{"Add partitions"},
			map[string]string{"confirm": "events"}, "Add partitions", "were added.",
			func() bool { return len(r.describeTopic("events").GetPartitions()) == 3 }},
	}
}

func (r *fixture) userAndACLActions() []consoleAction {
	type values = map[string]string
	must(r, r.client.CreateUser(r.ctx, "bob", ""))
	hasPassword := func(user string) bool {
		resp, err := r.client.ListUsers(r.ctx)
		must(r, err)
		return slices.ContainsFunc(resp.GetUsers(), func(u *multiraftv1.UserSummary) bool {
			return u.GetName() == user && len(u.GetMechanisms()) == 2
		})
	}

	aclExists := func() bool {
		rules, err := r.client.ListRules(r.ctx, "User:eve")
		must(r, err)
		return len(rules) == 1 && rules[0].GetDeny() && rules[0].GetPrefixed() && rules[0].GetName() == "pay" &&
			rules[0].GetHost() == "127.0.0.1"
	}

	// logsIn reports whether the user can log in with the password. A cluster without authorization
	// accepts any password, so logsIn also checks that the user has a stored password.
	logsIn := func(user, password string) bool {
		cfg := r.clientConfig
		cfg.User, cfg.Password, cfg.Addrs = user, password, []string{r.cluster.ClientAddr(r.metadataLeader())}
		c, err := client.Open(cfg)
		must(r, err)
		_, err = c.ListTopics(r.ctx)
		must(r, c.Close())
		return err == nil && hasPassword(user)
	}

	return []consoleAction{
		{"create a user", "/users", []string{"Create a user"},
			values{"name": "eve", "password": "old", "password_again": "old"}, "Create user", "The user was created.",
			func() bool { return logsIn("eve", "old") }},
		{"change a password", "/users?q=bob", []string{"Change password"},
			values{"password": "new pässword", "password_again": "new pässword"}, "Change password", "was changed.",
			func() bool { return logsIn("bob", "new pässword") }},
		{
			"add an ACL", "/acls", []string{"Add an ACL"},
			values{
				"principal":  "User:eve",
				"permission": "deny",
				"resource":   "pay*",
				"host":       "127.0.0.1",
			}, "Add ACL", "The ACL was added.", aclExists,
		},
		{"remove an ACL", "/acls?q=User:eve", []string{"Remove"}, values{"confirm": "User:eve"}, "Remove ACL",
			"The ACL was removed.", func() bool { return !aclExists() }},
		{"delete a user", "/users?q=eve", []string{"Delete"}, values{"confirm": "eve"}, "Delete user", "were deleted.",
			func() bool { return !hasPassword("eve") }},
	}
}

// metadataLeader returns the ID of the node that leads the metadata Raft group. When a user account
// changes, that node applies the change first.
func (r *fixture) metadataLeader() int {
	status, err := r.client.ClusterStatus(r.ctx)
	must(r, err)
	return int(status.GetMetadataLeader())
}

// checkReadOnlyActions checks authorization of the web console's read-only actions. For each
// action, the allowed user must see the expected text. The page is then reloaded as the denied
// user, who must not see that text.
func (r *fixture) checkReadOnlyActions(allowed, denied identityHeaders) {
	type values = map[string]string
	for _, a := range []consoleAction{
		{name: "browse", path: "/topic?name=events", button: "← Older", resultText: "secret-0-0."},
		{
			name:       "browse from the start",
			path:       "/topic?name=events&from=earliest",
			button:     "Newer →",
			resultText: "secret-1-19.",
		},
		{
			name:       "search",
			path:       "/topic?name=events",
			formValues: values{"find": "-1-7."},
			button:     "Show",
			resultText: "secret-1-7.",
		},
		{name: "open the live tail", path: "/topic?name=events", button: "Live tail", resultText: "secret-1-19."},
		{
			name:       "preview a reset",
			path:       "/group?name=billing",
			formValues: values{"partition": "1", "to": "1h"},
			button:     "Preview reset",
			resultText: "will read 5 records again",
		},
		{name: "list users", path: "/users", button: "Search", resultText: "Create a user"},
		{name: "list ACLs", path: "/acls", button: "Search", resultText: "Add an ACL"},
	} {
		r.actAs(allowed)
		r.openPage(r.url(2, a.path))
		r.fillFormFields(a.formValues)
		r.click(a.button)
		r.waitForText(a.resultText)
		r.actAs(denied)
		r.navigate(func() { r.eval(nil, "location.reload()") })
		var text string
		r.eval(&text, "document.body.innerText")
		if strings.Contains(text, a.resultText) {
			r.Errorf("action %s showed its result to an unauthorized user, want it denied:\n%s", a.name, text)
		}
		r.Log("allowed and denied:", a.name)
	}
}

// checkDownload downloads a record's value in the browser as the given user. The download must
// succeed if and only if isAllowed is set.
func (r *fixture) checkDownload(who identityHeaders, isAllowed bool) {
	r.actAs(who)
	var body string
	r.eval(&body, `fetch("/record?topic=events&partition=1&offset=3").then(response => response.text())`)
	if (body == "secret-1-3.") != isAllowed {
		r.Errorf("record download returned %q, want access allowed: %v", body, isAllowed)
	}
}

// checkLiveTail checks that the live tail page shows new records without a reload. It also checks
// that an open tail page stops working when its requests are no longer authorized.
func (r *fixture) checkLiveTail(allowed, denied identityHeaders) {
	// Use one replica per partition, so that the node that serves the page must read some
	// partitions from other nodes.
	r.createTopic("stream", 3, 1)
	r.actAs(allowed)
	r.openPage(r.url(2, "/tail?name=stream"))
	for p := range 3 {
		_, err := r.client.AppendOnce(r.ctx, "stream", p, client.Record{
			Value: fmt.Appendf(nil, "%s live-%d", injectedHTML, p),
		})
		must(r, err)
		r.waitForText(fmt.Sprint(injectedHTML, " live-", p))
	}

	must(r, r.browser.WaitUntil(
		`document.querySelectorAll("#tail tbody tr").length === 3 && !document.querySelector("img")`, time.Second))
	r.eval(nil, `document.getElementById("pause").click()`)
	r.waitForText("Resume")

	_, err := r.client.AppendOnce(r.ctx, "stream", 0, make([]client.Record, 150)...)
	must(r, err)
	r.eval(nil, `document.getElementById("pause").click()`)
	r.waitForText("Browse the skipped records")
	r.actAs(denied)
	r.waitForText("Request failed")
	r.Log("allowed and denied: live tail")
}
