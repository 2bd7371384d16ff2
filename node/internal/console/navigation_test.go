package console_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestNavigationMarksCurrentLinkAndTab(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, withAuthorization)
		r.createTopic("orders", "first-record")
		r.wantPageWithout("/topics", 401, "<nav")

		r.userAndPassword = "root:secret"
		for _, tc := range []struct{ path, current, text string }{
			{"/", "page Overview", "Nodes"},
			{"/topics", "page Topics", "orders"},
			{"/add-acl", "true ACLs", "Add ACL"},
			{"/topic?name=orders", "true Topics, page Records", "first-record"},
			{"/topic?name=orders&tab=unknown", "true Topics, page Records", "first-record"},
			{"/topic?name=orders&tab=partitions", "true Topics, page Partitions", "End offset</th>"},
			{"/topic?name=orders&tab=partitions&page=1", "true Topics, page Partitions", "End offset</th>"},
			{"/topic?name=orders&tab=activity", "true Topics, page Activity", "<figure"},
			{"/tail?name=orders", "true Topics, page Live tail", "first-record"},
			{"/settings?name=orders", "true Topics, page Settings", "retention.ms"},
		} {
			marked := findAll(`aria-current="(\w+">[^<]*)`, r.assertPageContains(200, tc.text, tc.path, nil))
			if got := strings.ReplaceAll(strings.Join(marked, ", "), `">`, " "); got != tc.current {
				t.Errorf("current links of %s = %q, want %q", tc.path, got, tc.current)
			}
		}
	})
}

func TestTopicListHidesInternalTopics(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		r.createTopic("_state")
		r.awaitPageContains("/topics", "There are only internal topics.")
		_, _, err := r.client.CreateTopic(r.ctx, "orders", 7, 1)
		must(t, err)
		r.awaitPageContains("/topics", `data-label="Partitions">7<`)

		for _, tc := range []struct {
			path, text string
			want       []string
		}{
			{"/topics", `href="?internal=1">Show 1 internal topic<`, []string{"orders"}},
			{"/topics?internal=1", `href="?">Hide 1 internal topic<`, []string{"_state", "orders"}},
			{"/topics?internal=1&sort=partitions", "", []string{"orders", "_state"}},
			{"/topics?q=state", "", []string{"_state"}},
		} {
			got := findAll(`href="/topic\?name=(\w+)"`, r.assertPageContains(200, tc.text, tc.path, nil))
			if !slices.Equal(got, tc.want) {
				t.Errorf("topics of %s = %q, want %q", tc.path, got, tc.want)
			}
		}
	})
}

func TestTopicPageShowsSchemaValidation(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		id := r.createTopic("orders")
		r.wantPageWithout("/topic?name=orders", 200, "Schema validation")

		for _, step := range [][3]string{
			{topicsetting.ValueSchemaValidation, "true", "IDs of values<"},
			{topicsetting.KeySchemaValidation, "true", "IDs of keys and values<"},
			{topicsetting.SchemaValidationPayload, "true", "IDs and payloads of keys and values<"},
			{topicsetting.SchemaValidationMode, "report", "keys and values, report only<"},
		} {
			path := fmt.Sprintf("/edit-setting?name=orders&topic_id=%d&setting=%s", id, step[0])
			r.assertPageContains(200, "The setting was changed.", path, formValues("value", step[1]))
			r.awaitPageContains("/topic?name=orders", "Schema validation", step[2])
		}
	})
}
