package console_test

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func checkSettingUnits(r *consoleFixture) {
	r.assertPageContains(400, "the number 7 has no unit", "/create",
		formValues("name", "units", "partitions", "1", "replicas", "1", "retention", "7"))
	r.assertPageContains(200, "<dd>90 minutes</dd>", "/create",
		formValues("name", "units", "partitions", "1", "replicas", "1", "retention", "1h30m"))

	page := r.assertPageContains(200, "unlimited <small>default", "/settings?name=units", nil)
	if strings.Contains(page, "9223372036854775807") || strings.Contains(page, "604800000") {
		r.Errorf("the settings page shows a raw number: %s", page)
	}

	edit := fmt.Sprint("/edit-setting?name=units&topic_id=", r.describeTopic("units").GetTopicId(), "&setting=")
	submitURL := func(page string) string { return findAll(`<form class="fields" action="(.*?)"`, page)[0] }
	review := submitURL(r.assertPageContains(200, `value="90 minutes"`, edit+"retention.ms", nil))
	r.assertPageContains(400, `unknown unit "GiB"`, review, formValues("value", "10GiB"))
	r.assertPageContains(400, "must be at least -1", review, formValues("value", "-5"))
	r.assertPageContains(200, "from 90 minutes to 7 ms.", review, formValues("value", "7"))
	r.assertPageContains(200, "from 90 minutes to 7 days.", review, formValues("value", "1h", "reset", "1"))

	confirm := submitURL(r.assertPageContains(200, "from 90 minutes to 14 days.", review, formValues("value", "2w")))
	r.assertPageContains(400, "from 90 minutes to 14 days.", confirm, formValues("confirm", "unit"))
	if got := r.describeTopic("units").GetRetentionMs(); got != 90*60_000 {
		r.Errorf("retention before the confirmation = %d ms, want 90 minutes", got)
	}

	r.assertPageContains(200, "retention.ms is now 14 days.", confirm, formValues("confirm", "units"))
	r.assertPageContains(200, "retention.bytes is now 10 GiB.", edit+"retention.bytes",
		formValues("value", "10Gi", "confirm", "units"))
	if d := r.describeTopic("units"); d.GetRetentionMs() != 14*86_400_000 || d.GetRetentionBytes() != 10<<30 {
		r.Errorf("topic after the changes = %v, want a retention of 14 days and 10 GiB", d)
	}

	r.assertPageContains(400, `role="alert">compression.type cannot be set`, edit+"compression.type",
		formValues("value", "brotli"))
}

func checkACLPatterns(r *consoleFixture) {
	deny := func(principal, kind, resource string) url.Values {
		return formValues("principal", principal, "permission", "deny", "operation", "describe", "kind", kind,
			"resource", resource)
	}

	for _, kind := range []string{"topic", "group", "transactional-id"} {
		page := r.assertPageContains(200, `There is no user named "shpo"`, "/add-acl", deny("shpo", kind, "billing.*"))
		if !strings.Contains(page, "with prefix “billing.” from any host.</b>") {
			r.Errorf("the confirmation does not state the prefix: %s", page)
		}

		want := client.Deny("shpo", "describe", kind+":billing.*")
		removed, err := r.client.RemoveRules(r.ctx, []*multiraftv1.AccessRule{want})
		must(r, err)
		if removed.GetRemoved() != 1 {
			r.Errorf("the form did not store %v, as mrctl does", want)
		}
	}

	r.assertPageContains(400, "want User:NAME", "/add-acl", deny("user:shpo", "group", "g"))
	r.assertPageContains(400, `role="alert">The * in the topic name`, "/add-acl", deny("shpo", "topic", "a*b"))
	r.assertPageContains(400, "wildcard only at the end", "/add-acl", deny("shpo", "group", "a*b"))
	r.assertPageContains(400, "no-break space", "/add-acl", deny("shpo", "group", "g.*\u00a0"))
	r.assertPageContains(400, "typographic quote", "/create-user", formValues("name", "“shop”"))
}
