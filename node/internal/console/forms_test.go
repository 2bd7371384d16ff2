package console_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestFormActsOnce(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		r.createTopic("orders")
		page := r.assertPageContains(200, "", "/topic?name=orders", nil)
		id := findAll(`name="form_id" value="(.*?)"`, page)[0]
		r.assertPageContains(200, "from=0", "/append?name=orders", formValues("form_id", id, "value", "a"))
		r.assertPageContains(200, "more than once", "/append?name=orders", formValues("form_id", id, "value", "a"))
		r.assertPageContains(200, "from=1", "/append?name=orders", formValues("form_id", id, "value", "edited"))

		if got := r.describeTopic("orders").GetPartitions()[0].GetHighWatermark(); got != 2 {
			t.Errorf("records after a repeated and an edited form = %d, want 2", got)
		}
	})
}

func TestOwnPasswordFormActsOnce(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, withAuthorization)
		must(t, r.client.CreateUser(r.ctx, "ada", "old"))
		r.userAndPassword = "ada:old"
		form := formValues("form_id", "a", "current_password", "old", "password", "new", "password_again", "new")
		for range 2 {
			r.assertPageContains(200, "The password was changed.", "/set-password?name=ada", form)
		}
	})
}

func TestRefusedFormKeepsInput(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		path := fmt.Sprint("/append?name=orders&topic_id=", r.createTopic("orders"))
		form := formValues("value", "<i>typed\nby hand", "headers", "no separator")
		wantInput := func(message string) {
			t.Helper()
			page := r.assertPageContains(400, message, path, form)
			if !strings.Contains(page, "&lt;i&gt;typed\nby hand</textarea>") ||
				!strings.Contains(page, "no separator") {
				t.Errorf("the refusal %q lacks the input:\n%s", message, page)
			}
		}

		wantInput("line 1 of the headers")
		_, err := r.client.DeleteTopic(r.ctx, "orders")
		must(t, err)
		wantInput("does not exist")

		r.assertPageContains(200, "Create topic", "/create?q=a", nil)
		r.assertPageContains(200, "registered", "/register-schema", formValues("subject", "s", "schema", `"int"`))
		r.assertPageContains(200, "registered", "/register-schema", formValues("subject", "s", "schema", `"long"`))
		r.assertPageContains(404, `name="base" value="9"`, "/subject?name=s&base=9&version=1", nil)
	})
}

func TestOnlyPermittedActionsAreOffered(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, withAuthorization)
		r.createDeadRecords()
		r.createHalfReadTopic()
		r.createTopic("old")
		_, err := r.client.DeleteTopic(r.ctx, "old")
		must(t, err)

		for _, tc := range []struct {
			user   string
			grants [][2]string
			want   string
		}{
			{"reader", [][2]string{{"read", "topic:*"}}, ""},
			{"writer", [][2]string{{"write", "topic:orders"}}, "/append /register-schema"},
			{"consumer", [][2]string{{"read", "topic:*"}, {"read", "group:*"}}, "/dead-records /reset /retry-queue"},
			{"creator", [][2]string{{"create", "topic:team.*"}}, "/create"},
			{"cleaner", [][2]string{{"delete", "topic:o*"}}, "/delete-records /delete-topic /undelete-topic"},
			{"operator", [][2]string{{"alter", "cluster"}},
				"/add-acl /create-user /delete-user /remove-acl /set-groups /set-password"},
		} {
			rules := append(tc.grants, [][2]string{
				{"describe", "topic:*"}, {"describe", "group:*"}, {"describe", "cluster"},
			}...)
			var acls []*multiraftv1.AccessRule
			for _, rule := range rules {
				acls = append(acls, client.Allow(tc.user, rule[0], rule[1]))
			}

			must(t, r.client.CreateUser(r.ctx, tc.user, "pw", acls...))
			r.userAndPassword = tc.user + ":pw"
			if got := r.offeredActions(tc.user); got != tc.want {
				t.Errorf("actions offered to %s = %q, want %q", tc.user, got, tc.want)
			}
		}

		r.assertPageContains(403, "needs the delete permission on the topic", "/delete-topic?name=orders", nil)
	})
}

// offeredActions returns the paths of the actions on all pages, except for the user's own password.
func (r *consoleFixture) offeredActions(user string) string {
	const links = `href="(/(?:(?:add|create|delete|undelete|edit|pause|retry|set|remove|register)-)[a-z]+)`
	var all []string
	for _, path := range []string{
		"/", "/topic?name=orders", "/settings?name=orders", "/deleted", "/group?name=billing", "/queue?name=mailer",
		deadRecordsPath, "/users", "/acls", "/schemas",
	} {
		page := r.assertPageContains(200, "", path, nil)
		page = strings.ReplaceAll(page, `"/set-password?name=`+user+`"`, "")
		if !strings.Contains(page, "Retry selected") {
			page = strings.ReplaceAll(page, `action="/dead-records`, "")
		}
		all = slices.Concat(all, findAll(links, page), findAll(`action="(/(?:create|append|reset|dead-records))`, page))
	}

	slices.Sort(all)
	return strings.Join(slices.Compact(all), " ")
}

func TestSettingsOfferSchemaValidation(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		r.createTopic("orders")
		page := r.assertPageContains(200, "", "/settings?name=orders", nil)
		links := findAll(`href="(/edit-setting[^"]*confluent.value.schema.validation[^"]*)"`, page)
		if len(links) != 1 {
			t.Fatalf("links to the validation of values = %q, want one", links)
		}

		r.assertPageContains(200, `value="false"`, links[0], nil)
		r.assertPageContains(200, "validation is now true", links[0], formValues("value", "true"))
	})
}

func TestQueuePagesCountRecords(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		r.createDeadRecords()
		r.assertPageContains(200, "", "/pause-queue?name=mailer", formValues())
		r.awaitPageContains("/queues", ">paused<", `"Waiting">0<`, `"Locked">20<`, `mailer">60</a>`)
		r.assertPageContains(200, "60 dead records will be delivered again", "/retry-queue?name=mailer", nil)
		r.assertPageContains(200, "Retried: 60 records.", "/retry-queue?name=mailer", formValues())
		r.awaitPageContains("/queues", `"Waiting">60<`, `"Dead">0<`)

		edit := fmt.Sprint("/edit-setting?name=failed&topic_id=", r.createTopic("failed"))
		r.assertPageContains(200, "is now true", edit,
			formValues("setting", "errors.deadletterqueue.group.enable", "value", "true"))
		_, err := r.client.Queues().Create(r.ctx, "sms", []string{"emails"},
			map[string]string{"errors.deadletterqueue.topic.name": "failed"})
		must(t, err)
		r.assertPageContains(200, `href="/topic?name=failed"`, "/queue?name=sms", nil)
	})
}

func TestSetGroupsAcceptsPrintedList(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, withAuthorization)
		must(t, r.client.CreateUser(r.ctx, "ada", "pw"))
		r.userAndPassword = "root:secret"
		const path, printed = "/set-groups?name=ada", `"a,b", payments`
		r.assertPageContains(200, printed, path, formValues("groups", ` Group:payments ,"a,b",`))
		r.assertPageContains(200, `value="`+printed+`"`, path, nil)
		r.assertPageContains(200, printed, path, formValues("groups", printed))
		r.assertPageContains(400, "typographic quote", path, formValues("groups", "“a”"))
		r.assertPageContains(200, `"Groups"></td>`, path, formValues("groups", ""))
		r.wantPageWithout("/users", 200, "payments")
	})
}

func TestAppendTombstone(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		r.createTopic("orders")
		const path = "/append?name=orders"
		r.assertPageContains(400, "has no value", path, formValues("key", "k", "value", "v", "value_format", "null"))
		r.assertPageContains(200, "", path, formValues("key", "k", "value_format", "null"))
		r.assertPageContains(200, "<summary><i>null</i>", "/topic?name=orders", nil)
	})
}

func TestTabsKeepSearch(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		r.createTopic("orders", "a")
		page := r.assertPageContains(200, "refresh is paused", "/topic?name=orders&filter=.offset>7&find=x", nil)
		for _, tab := range []string{"Live tail", "Partitions", "Activity", "Settings", "Records"} {
			page = r.assertPageContains(200, "", findAll(`href="([^"]*)">`+tab+"<", page)[0], nil)
		}

		if !strings.Contains(page, `value=".offset&gt;7"`) || !strings.Contains(page, `value="x"`) {
			t.Errorf("the search is lost after a visit to every tab:\n%s", page)
		}
		r.assertPageContains(200, `<option value="0" selected>`, "/tail?name=orders&partition=0", nil)
	})
}

func TestConsoleHasClientID(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		r.createTopic("orders", "a")
		r.assertPageContains(200, "", "/topic?name=orders", nil)
		r.awaitPageContains("/clients", ">web-console<")
	})
}
