package console_test

import (
	"fmt"
	"html"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/partitioner"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// formValues builds a form from name and value pairs.
func formValues(pairs ...string) url.Values {
	form := url.Values{}
	for i := 0; i < len(pairs); i += 2 {
		form.Add(pairs[i], pairs[i+1])
	}
	return form
}

// assertPageContains requests a page and returns its body. It fails the test unless the response
// has the given status and contains the given text.
func (r *consoleFixture) assertPageContains(status int, text, path string, form url.Values, headers ...string) string {
	r.Helper()
	code, page := r.requestPage(path, form, headers...)
	if code != status || !strings.Contains(html.UnescapeString(page), text) {
		r.Fatalf("%s: got status %d, want %d and %q:\n%s", path, code, status, text, page)
	}
	return page
}

// findAll returns the first submatch of every match of pattern, with HTML entities decoded.
func findAll(pattern, page string) (all []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(page, -1) {
		all = append(all, html.UnescapeString(m[1]))
	}
	return all
}

func (r *consoleFixture) describeTopic(topic string) *multiraftv1.DescribeResponse {
	r.Helper()
	d, err := r.client.Describe(r.ctx, topic, true)
	must(r, err)
	return d
}

func TestConsoleAdminActions(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		shared := newFixture(t, func(*node.Config) {})
		must(t, shared.client.PrepareAuthorization(shared.ctx))
		for _, tc := range []struct {
			name string
			run  func(*consoleFixture)
		}{
			{"Guards", checkUntrustedFormsRejected},
			{"Settings", checkSettings},
			{"SettingUnits", checkSettingUnits},
			{"ACLPatterns", checkACLPatterns},
			{"DeleteAndUndelete", checkDeleteAndUndelete},
			{"ConsumerGroup", checkConsumerGroup},
			{"UsersAndACLs", checkUsersAndACLs},
			{"Append", checkAppend},
			{"Paging", checkPaging},
			{"Tail", checkLiveTail},
			{"Compacted", checkCompactedTopic},
		} {
			testkit.Step(t, tc.name, func(t *testing.T) {
				r := *shared
				r.T = t
				tc.run(&r)
			})
		}
	})
}

// checkUntrustedFormsRejected checks that the console's forms reject submissions from other hosts
// and from other web sites.
func checkUntrustedFormsRejected(r *consoleFixture) {
	const remote = "X-Forwarded-For: 192.0.2.1"
	for _, path := range []string{
		"/edit-setting", "/add-partitions", "/delete-topic", "/undelete-topic", "/delete-group", "/create-user",
		"/set-password", "/delete-user", "/add-acl", "/remove-acl", "/delete-records", "/register-schema",
		"/dead-records",
	} {
		r.assertPageContains(403, "own host", path, nil, remote)
		r.assertPageContains(403, "own host", path, formValues(), remote)
		r.assertPageContains(403, "cross-origin", path, formValues(), "Sec-Fetch-Site: cross-site")
	}

	for _, path := range []string{"/tail", "/users", "/acls", "/deleted", "/matches"} {
		r.assertPageContains(403, "own host", path, nil, remote)
	}

	r.assertPageContains(403, "7091:ADDRESS:PORT HOST", "/users", nil, "Host: a;b", remote)
	r.assertPageContains(400, "larger than the limit", "/append", formValues("value", strings.Repeat("x", 1<<20)))
}

func checkSettings(r *consoleFixture) {
	topic := fmt.Sprint("name=tuned&topic_id=", r.createTopic("tuned"))
	r.assertPageContains(200, "segment.bytes", "/settings?name=tuned", nil)
	edit := "/edit-setting?" + topic + "&setting="
	r.assertPageContains(400, `value="brotli"`, edit+"compression.type", formValues("value", "brotli"))
	r.assertPageContains(400, "no topic setting", edit+"nope", formValues("reset", "1"))
	r.assertPageContains(200, "<b>zstd</b>", edit+"compression.type", formValues("value", " zstd"))
	r.assertPageContains(200, "producer <small>default",
		edit+"compression.type", formValues("value", "zstd", "reset", "1"))
	r.assertPageContains(400, "type the name", edit+"retention.ms", formValues("value", "5000"))
	r.assertPageContains(200, "<b>1 minute</b>", edit+"retention.ms", formValues("value", "60000", "confirm", "tuned"))
	r.assertPageContains(400, "type the name", "/add-partitions?"+topic, formValues("partitions", "3"))
	r.assertPageContains(400, "already has 1 partition",
		"/add-partitions?"+topic, formValues("partitions", "1", "confirm", "tuned"))
	r.assertPageContains(200, "partitions were added",
		"/add-partitions?"+topic, formValues("partitions", "2", "confirm", "tuned"))
	if d := r.describeTopic("tuned"); d.GetRetentionMs() != 60000 || len(d.GetPartitions()) != 2 {
		r.Errorf("topic after the edits = %v, want a retention of 60 s and 2 partitions", d)
	}

	for _, setting := range []string{"retention.ms", "cleanup.policy"} {
		if page := r.assertPageContains(200, "", edit+setting, nil); strings.Contains(page, "limits the retention") {
			r.Errorf("the form for %s warns although it cannot lower a limit implicitly: %s", setting, page)
		}
	}

	r.assertPageContains(200, "", edit+"retention.bytes", formValues("value", "2048", "confirm", "tuned"))
	r.assertPageContains(200, "", edit+"retention.ms", formValues("value", "-1", "confirm", "tuned"))
	r.assertPageContains(200, "resetting this setting limits the retention to 7 days.", edit+"retention.ms", nil)

	r.assertPageContains(200, "", edit+"retention.ms", formValues("reset", "1", "confirm", "tuned"))
	r.assertPageContains(200, "", edit+"cleanup.policy", formValues("value", "compact", "confirm", "tuned"))
	r.assertPageContains(200, "delete limits the retention to 7 days and 2 KiB", edit+"cleanup.policy", nil)
}

func checkDeleteAndUndelete(r *consoleFixture) {
	id := r.createTopic("doomed", "kept")
	topic := fmt.Sprint("?name=doomed&topic_id=", id)
	confirm := formValues("confirm", " doomed ",
		"partitions", "2", "setting", "retention.ms", "value", "1", "node", "1")
	r.assertPageContains(400, "topic_id", "/delete-topic?name=doomed", confirm)
	r.assertPageContains(400, "type the name", "/delete-topic"+topic, formValues("confirm", "Doomed"))
	r.assertPageContains(200, "Undelete", "/delete-topic"+topic, confirm)

	recreated := r.createTopic("doomed")
	for _, path := range []string{"/delete-topic", "/add-partitions", "/edit-setting", "/append", "/lead"} {
		r.assertPageContains(400, "re-created", path+topic, confirm)
	}

	r.assertPageContains(400, "re-created", "/tail"+topic, nil)
	r.assertPageContains(409, "already exists", "/undelete-topic"+topic, formValues())
	r.assertPageContains(200, "kept", "/undelete-topic"+topic, formValues("new_name", "saved"))
	if r.describeTopic("doomed").GetTopicId() != recreated || r.describeTopic("saved").GetTopicId() != id {
		r.Error("the re-created or the undeleted topic has the wrong ID")
	}
}

func checkConsumerGroup(r *consoleFixture) {
	id, _, err := r.client.CreateTopic(r.ctx, "consumed", 2, 1)
	must(r, err)
	_, err = r.client.AppendOnce(r.ctx, "consumed", 1, make([]client.Record, 7)...)
	must(r, err)
	const group = "team\na;b"
	must(r, r.client.CommitOffsets(r.ctx, group, &multiraftv1.OffsetToCommit{TopicId: id, Partition: 1}))
	r.awaitPageContains("/groups", "7 records")

	name := url.QueryEscape(group)
	page := r.assertPageContains(200, "partition 1 of", "/reset?topic=consumed&to=latest&partition=1&group="+name, nil)
	if got := findAll(`name="to" value="(.*?)"`, page); !slices.Equal(got, []string{"1:7"}) {
		r.Errorf("the preview resets %v, want only 1:7", got)
	}

	r.assertPageContains(400, "type the name", "/delete-group?name="+name, formValues("confirm", "team"))
	r.assertPageContains(200, "was deleted", "/delete-group?name="+name, formValues("confirm", "team a;b"))
	r.assertPageContains(404, "", "/group?name="+name, nil)
}

func checkUsersAndACLs(r *consoleFixture) {
	page := r.assertPageContains(400, "do not match",
		"/create-user", formValues("name", "eve", "password", "s3cret", "password_again", "other"))
	if strings.Contains(page, "s3cret") {
		r.Error("the page repeats the password")
	}

	r.assertPageContains(200, ">eve<", "/create-user",
		formValues("name", "eve ", "password", "a", "password_again", "a"))
	r.assertPageContains(400, "is empty", "/set-password?name=eve", formValues())
	r.assertPageContains(200, "was changed",
		"/set-password?name=eve", formValues("password", "b", "password_again", "b"))

	rule := formValues("principal", "User:eve", "permission", "Deny", "operation", "read", "kind", "topic", "resource",
		"a*")
	r.assertPageContains(400, "allow or deny", "/add-acl", rule)
	r.assertPageContains(400, "no resource name", "/add-acl", formValues("principal", "User:eve", "permission", "allow",
		"operation", "all", "kind", "cluster", "resource", "a"))
	rule.Set("permission", "deny")

	remove := findAll(`href="(/remove-acl.*?)"`, r.assertPageContains(200, "was added", "/add-acl", rule))[0]
	r.assertPageContains(200, "exists already", "/add-acl", rule)
	rule.Set("permission", "allow")
	r.assertPageContains(200, "was added", "/add-acl", rule)
	r.assertPageContains(400, "type the name", remove, formValues())
	r.assertPageContains(200, "was removed", remove, formValues("confirm", "User:eve"))
	r.assertPageContains(400, "does not exist", remove, formValues("confirm", "User:eve"))

	left, err := r.client.ListRules(r.ctx, "")
	must(r, err)
	if len(left) != 1 || left[0].GetDeny() || !left[0].GetPrefixed() {
		r.Errorf("got ACLs %v, want only the allow ACL", left)
	}

	r.assertPageContains(400, "type the name", "/delete-user?name=eve", formValues("confirm", "ev"))
	r.assertPageContains(200, "no users yet", "/delete-user?name=eve", formValues("confirm", "eve"))
}

func checkAppend(r *consoleFixture) {
	_, _, err := r.client.CreateTopic(r.ctx, "keyed", 3, 1)
	must(r, err)
	key := "a"
	for partitioner.Of([]byte(key), 3) != 2 {
		key += "a"
	}

	r.assertPageContains(200, "in partition 2",
		"/append", formValues("name", "keyed", "partition", "", "key", key, "value", "one\r\ntwo"))
	r.assertPageContains(200, "one\ntwo", "/record?topic=keyed&partition=2&offset=0", nil)
	r.assertPageContains(200, "in partition 0", "/append", formValues("name", "keyed", "partition", "0", "key", key))
}

const recordIDPattern = `id="record-(.*?)"`

// checkPaging checks that the links between pages of records lead through all records in both
// directions. It also checks that the console displays and filters records by the time at which the
// leader stored them. For that purpose, the records' own timestamps are from 1970.
func checkPaging(r *consoleFixture) {
	_, _, err := r.client.CreateTopic(r.ctx, "paged", 3, 1)
	must(r, err)
	var want []string
	for p, count := range []int{40, 3, 17} {
		records := make([]client.Record, count)
		for i := range records {
			records[i].TimestampMillis = int64(1000 + len(want))
			want = append(want, fmt.Sprintf("%d-%d", p, i))
		}
		_, err := r.client.AppendOnce(r.ctx, "paged", p, records...)
		must(r, err)
	}

	r.awaitPageContains("/topic?name=paged", "<dd>60</dd>")
	walk := func(path, rel string) (ids []string) {
		for next := []string{path}; len(next) > 0; {
			page := r.assertPageContains(200, "Stored (UTC)", next[0], nil)
			if strings.Contains(page, "<time>1970") {
				r.Fatal("the column shows the record's timestamp instead of its storage time")
			}
			ids = append(ids, findAll(recordIDPattern, page)...)
			next = findAll(`rel="`+rel+`" href="(/topic.*?)"`, page)
		}
		return ids
	}

	if got := walk("/topic?name=paged&from=1h", "next"); !slices.Equal(got, want) {
		r.Errorf("records listed oldest first = %v, want %v", got, want)
	}

	slices.Reverse(want)
	if got := walk("/topic?name=paged", "prev"); !slices.Equal(got, want) {
		r.Errorf("records listed newest first = %v, want %v", got, want)
	}
	r.assertPageContains(200, "link is invalid", "/topic?name=paged&before=1.2.3.4", nil)
}

// checkCompactedTopic creates a compacted topic, and browses its records once their offsets have
// gaps.
func checkCompactedTopic(r *consoleFixture) {
	create := func(retention string) url.Values {
		return formValues("name", "keys", "partitions", "1", "replicas", "1", "cleanup",
			"compact", "retention", retention)
	}
	r.assertPageContains(400, "ignores the retention", "/create", create("7d"))
	r.assertPageContains(200, "latest record per key", "/create", create(""))
	var records []client.Record
	for _, key := range "abbaca" {
		records = append(records, client.Record{Key: []byte{byte(key)}, Value: []byte("v")})
	}

	_, err := r.client.AppendOnce(r.ctx, "keys", 0, records...)
	must(r, err)
	r.assertPageContains(200, "<b>1 ms</b>",
		fmt.Sprint("/edit-setting?name=keys&setting=max.compaction.lag.ms&topic_id=",
			r.describeTopic("keys").GetTopicId()), formValues("value", "1", "confirm", "keys"))
	r.awaitPageContains("/topic?name=keys", "at most 6", "3 records, newest first")

	got := findAll(recordIDPattern, r.assertPageContains(200, "", "/topic?name=keys&partition=0&from=1", nil))
	want := []string{"0-2", "0-4", "0-5"}
	if !slices.Equal(got, want) {
		r.Errorf("records listed from a compacted offset = %v, want %v", got, want)
	}
	r.assertPageContains(400, "no record at offset 3", "/record?name=keys&offset=3", nil)
}

func checkLiveTail(r *consoleFixture) {
	r.createTopic("tailed", "first")
	next := "/tail?name=tailed"
	poll := func() (page string) {
		page = r.assertPageContains(200, "Live tail", next, nil)
		next = findAll(`data-next="(.*?)"`, page)[0]
		return page
	}

	r.awaitPageContains(next, "first")
	poll()
	if ids := findAll(recordIDPattern, poll()); len(ids) != 0 {
		r.Errorf("a poll repeated the records %v, want none", ids)
	}

	_, _, err := r.client.AddPartitions(r.ctx, "tailed", 2)
	must(r, err)
	_, err = r.client.AppendOnce(r.ctx, "tailed", 1, make([]client.Record, 101)...)
	must(r, err)
	r.awaitPageContains(next, "record-1-100")
	if page := poll(); len(findAll(recordIDPattern, page)) != 100 || !strings.Contains(page, "skipped records") {
		r.Errorf("want the newest 100 records of the new partition, and a link to the rest:\n%s", page)
	}
}

func TestReplicationStatusWithNodeDown(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := nodes.Start(t, 3)
		r := &consoleFixture{T: t, ctx: testkit.Context(t), node: c.Nodes[1], client: c.Client(client.Config{}),
			httpClient: newHTTPClient(t)}
		_, _, err := r.client.CreateTopic(r.ctx, "orders", 1, 3)
		must(t, err)
		must(t, c.Nodes[3].Close())
		r.awaitPageContains("/topic?name=orders&tab=partitions", "under-replicated, 2 of 3 in sync",
			`<span class="tag bad">3 (`)
		r.awaitPageContains("/?sort=replication", "1 of 1 partition under-replicated")
	})
}
