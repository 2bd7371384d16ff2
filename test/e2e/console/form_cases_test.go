package console

import (
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// formCases fills the cluster, and returns a case for every form, in the order in which they must run.
func (r *fixture) formCases() []formCase {
	r.addSampleData()
	r.addSampleUsers()
	r.awaitLeadersKnown(1, "orders")
	r.createDeadJobs(4)

	r.actAs(loginAs("root", rootPassword))
	for _, schema := range []string{`"int"`, `"long"`} {
		r.openPage(r.url(1, "/register-schema"))
		r.fillFormFields(fieldValues{"subject": "numbers", "schema": schema})
		r.click("Register schema")
	}
	r.actAs(identityHeaders{})

	return slices.Concat(queryFormCases(), r.topicFormCases(), r.consumerFormCases(), r.accessFormCases())
}

// createDeadJobs creates the queue mailer, which has rejected all records of its topic.
func (r *fixture) createDeadJobs(count int) {
	r.createTopic("emails", 1, 3)
	queues := r.client.Queues()
	_, err := queues.Create(r.ctx, "mailer", []string{"emails"},
		map[string]string{"share.auto.offset.reset": "earliest"})
	must(r, err)

	for range count {
		_, err := r.client.AppendOnce(r.ctx, "emails", 0, client.Record{Value: []byte("job")})
		must(r, err)
		resp, err := queues.Receive(r.ctx, &multiraftv1.ReceiveRequest{Group: "mailer", MaxRecords: 1, WaitMs: 10_000})
		must(r, err)
		_, err = queues.Acknowledge(r.ctx, "mailer", resp.GetRecords()[0].GetReceipt(),
			multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_REJECT)
		must(r, err)
	}
}

func queryFormCases() []formCase {
	cases := []formCase{
		{"GET /topic", "/topic?name=orders", "Show", fieldValues{"filter": ".value ==", "from": "1,000"}, "",
			fieldValues{"find": "customer-203"}, "customer-203", nil},
		{"GET /tail", "/tail?name=orders", "Show", nil, "", fieldValues{"partition": "2"}, "of partition 2", nil},
		{"GET /clients", "/clients", "Sort", nil, "", fieldValues{"sort": "bytes"}, "Client IDs", nil},
		{"GET /subject", "/subject?name=numbers", "Compare", fieldValues{"base": "9"}, "",
			fieldValues{"base": "2", "version": "1"}, "from version 2 to 1", nil},
		{"GET /reset", "/group?name=billing", "Preview", fieldValues{"to": "ned", "partition": "1"}, "",
			fieldValues{"to": "end"}, "will skip 48 records", nil},
	}

	for _, search := range [][3]string{
		{"/", "", "orders"}, {"/topics", "", "orders"}, {"/deleted", "", "old-orders"}, {"/groups", "", "billing"},
		{"/queues", "", "mailer"}, {"/schemas", "", "numbers"}, {"/users", "", "billing"}, {"/acls", "", "billing"},
		{"/node", "?id=1", "orders"}, {"/moves", "", "moves"}, {"/mirrors", "", "Mirrors"},
		{"/transactions", "", "Transactions"},
	} {
		cases = append(cases, formCase{"GET " + search[0], search[0] + search[1], "Search",
			fieldValues{"q": injectedHTML}, "", fieldValues{"q": search[2]}, search[2], nil})
	}
	return cases
}

func (r *fixture) topicFormCases() []formCase {
	type v = fieldValues
	partition := func() *multiraftv1.PartitionInfo { return r.describeTopic("fresh").GetPartitions()[0] }
	var firstLeader uint64
	hasNewLeader := func() bool {
		if firstLeader == 0 {
			firstLeader = r.describeTopic("orders").GetPartitions()[0].GetLeader()
		}
		return r.describeTopic("orders").GetPartitions()[0].GetLeader() != firstLeader
	}

	deleted, err := r.client.ListDeletedTopics(r.ctx)
	must(r, err)
	undelete := fmt.Sprint("/undelete-topic?topic_id=", deleted.GetTopics()[0].GetTopicId())
	return []formCase{
		{"POST /create", "/topics", "Create", v{"name": "a b", "retention": "7d", "cleanup": "compact,delete"}, "",
			v{"name": "fresh", "partitions": "1"}, "was created", func() bool { return r.topicExists("fresh") }},
		{"POST /append", "/topic?name=fresh", "Append", v{"value": "one\ntwo", "headers": injectedHTML[:6]}, "",
			v{"value": "by hand"}, "stored at offset 0", func() bool { return partition().GetHighWatermark() == 1 }},
		{"POST /lead", "/topic?name=orders&tab=partitions", "node", v{"partition": "99"}, "",
			nil, "was transferred", hasNewLeader},
		{"POST /edit-setting", "/edit-setting?name=fresh&setting=confluent.value.schema.validation", "Change",
			v{"value": "maybe"}, "", v{"value": "true"}, "is now true", func() bool {
				return slices.ContainsFunc(r.describeTopic("fresh").GetSettings(),
					func(s *multiraftv1.TopicSetting) bool { return s.GetValue() == "true" })
			}},
		{"POST /delete-records", "/delete-records?name=fresh", "Review", v{"before": "ned"}, "",
			v{"before": "end"}, "Up to 1 record", nil},
		{"POST /delete-records", "/delete-records?name=fresh&offsets=1", "Delete", v{"confirm": "fr"}, "",
			v{"confirm": "fresh"}, "were deleted", func() bool { return partition().GetLogStart() == 1 }},
		{"POST /add-partitions", "/add-partitions?name=fresh", "Add", v{"partitions": "5000", "confirm": "fresh"}, "",
			v{"confirm": "fresh"}, "were added",
			func() bool { return len(r.describeTopic("fresh").GetPartitions()) == 2 }},
		{"POST /delete-topic", "/delete-topic?name=fresh", "Delete", v{"confirm": "Fresh"}, "",
			v{"confirm": "fresh"}, "was deleted", func() bool { return !r.topicExists("fresh") }},
		{"POST /undelete-topic", undelete, "Undelete", v{"new_name": "orders"}, "",
			nil, "was undeleted", func() bool { return r.topicExists("old-orders") }},
		{"POST /register-schema", "/register-schema", "Register", v{"subject": "s", "schema": "{"}, "",
			v{"subject": "s", "schema": `"string"`}, "was registered", nil},
	}
}

func (r *fixture) consumerFormCases() []formCase {
	queue := func() *multiraftv1.DescribeQueueResponse {
		resp, err := r.client.Queues().Describe(r.ctx, "mailer")
		must(r, err)
		return resp
	}
	isPaused := func() bool { return queuecontrol.IsPaused(queue().GetQueue().GetSettings()) }
	hasDead := func(n int64) func() bool { return func() bool { return queue().GetPartitions()[0].GetDead() == n } }

	const unknown = "?name=unknown"
	return []formCase{
		{"POST /reset", "/reset?group=billing&topic=orders&to=end", "Reset", fieldValues{"to": "x"}, "",
			nil, "were reset", func() bool {
				g, err := r.client.DescribeConsumerGroup(r.ctx, "billing")
				must(r, err)
				return g.GetPositions()[0].GetCommitted() == 20
			}},
		{"POST /delete-group", "/delete-group?name=billing", "Delete", fieldValues{"confirm": "bill"}, "",
			fieldValues{"confirm": "billing"}, "was deleted", func() bool {
				all, err := r.client.ListConsumerGroups(r.ctx)
				must(r, err)
				return len(all) == 2
			}},
		{"POST /pause-queue", "/pause-queue?name=mailer", "Pause", nil, unknown, nil, "was paused", isPaused},
		{"POST /resume-queue", "/resume-queue?name=mailer", "Resume", nil, unknown, nil, "was resumed",
			func() bool { return !isPaused() }},
		{"POST /dead-records", "/dead-records?name=mailer", "Retry", fieldValues{}, "",
			fieldValues{"record": "on"}, "The selected records are available again.", hasDead(3)},
		{"POST /retry-queue", "/retry-queue?name=mailer", "Retry", nil, unknown, nil, "Retried: 3 records", hasDead(0)},
	}
}

func (r *fixture) accessFormCases() []formCase {
	type v = fieldValues
	eve := func() *multiraftv1.UserSummary {
		resp, err := r.client.ListUsers(r.ctx)
		must(r, err)
		for _, user := range resp.GetUsers() {
			if user.GetName() == "eve" {
				return user
			}
		}
		return nil
	}

	r.actAs(loginAs("root", rootPassword))
	r.openPage(r.url(1, "/acls?q=checkout-service"))
	var removeACL string
	r.eval(&removeACL, `document.querySelector("a[href^='/remove-acl']").getAttribute("href")`)
	r.actAs(identityHeaders{})

	const principal = "User:checkout-service"
	return []formCase{
		{"POST /create-user", "/create-user", "Create", v{"name": "eve", "password": "a"}, "",
			v{"name": "eve"}, "was created", func() bool { return eve() != nil }},
		{"POST /set-password", "/set-password?name=eve", "Change", v{"password": "a", "password_again": "b"}, "",
			v{"password": "a", "password_again": "a"}, "was changed",
			func() bool { return len(eve().GetMechanisms()) > 0 }},
		{"POST /set-groups", "/set-groups?name=eve", "Change", v{"groups": `a, "b`}, "",
			v{"groups": "a, b"}, "were changed", func() bool { return len(eve().GetGroups()) == 2 }},
		{"POST /add-acl", "/add-acl", "Add", v{"principal": "eve", "resource": "a*b", "permission": "deny"}, "",
			v{"principal": "eve", "resource": "a*"}, "was added", func() bool { return eve().GetRules() == 1 }},
		{"POST /remove-acl", removeACL, "Remove", v{"confirm": "User"}, "", v{"confirm": principal}, "was removed",
			func() bool {
				rules, err := r.client.ListRules(r.ctx, principal)
				must(r, err)
				return len(rules) == 0
			}},
		{"POST /delete-user", "/delete-user?name=eve", "Delete", v{"confirm": "ev"}, "",
			v{"confirm": "eve"}, "were deleted", func() bool { return eve() == nil }},
	}
}
