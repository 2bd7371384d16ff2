package console_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func (r *consoleFixture) registerEnum(subject, symbols string) {
	r.Helper()
	body := fmt.Sprintf(`{"schema":%q}`, `{"type":"enum","name":"E","doc":"<img>","symbols":[`+symbols+`]}`)
	address := "http://root:secret@" + r.node.HTTPAddr() + "/registry/subjects/" + url.PathEscape(subject) + "/versions"
	resp, err := r.httpClient.Post(address, "application/json", strings.NewReader(body))
	must(r, err)
	must(r, resp.Body.Close())

	if resp.StatusCode != http.StatusOK {
		r.Fatalf("registering in %s = %s", subject, resp.Status)
	}
}

func (r *consoleFixture) wantPageWithout(path string, wantCode int, hidden string, headers ...string) {
	r.Helper()
	code, page := r.requestPage(path, nil, headers...)
	if code != wantCode || strings.Contains(page, hidden) {
		r.Errorf("GET %s = %d, want %d without %q: %s", path, code, wantCode, hidden, page)
	}
}

func TestSchemaPagesShowChangesAsText(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		r.awaitPageContains("/schemas", "No subjects found")
		r.registerEnum("<img>", `"PAID"`)
		r.registerEnum("<img>", `"NEW","PAID"`)

		subject := "/subject?name=%3Cimg%3E"
		r.awaitPageContains("/schemas", subject)
		r.awaitPageContains(subject, "from version 1 to 2", "&#34;NEW&#34;,</ins>", "AVRO, schema ID 2")
		r.awaitPageContains(subject+"&version=1&base=2", "&#34;NEW&#34;,</del>")
		r.wantPageWithout(subject+"&version=1", 200, "Changes")
		r.wantPageWithout(subject+"&version=3", 404, "<img>")
		r.wantPageWithout(subject+"&base=x", 400, "<img>")

		for _, path := range []string{"/schemas", subject} {
			r.wantPageWithout(path, 200, "<img>")
			r.wantPageWithout(path, 403, "img&gt;", "X-Forwarded-For: 192.0.2.1")
		}
	})
}

func TestSchemaDecodingFollowsPermissions(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(c *node.Config) {
			c.Authorization = true
			c.Admins = []string{"User:root"}
			c.User = "root"
			c.Password = "secret"
		})

		r.createTopic("orders", "\x00\x00\x00\x00\x01\x00", "\x00\x00\x00\x00\x02\x00", "\x00\x00\x00\x00\x09")
		r.registerEnum("orders-value", `"PAID"`)
		r.registerEnum("salaries-value", `"BONUS"`)
		must(t, r.client.CreateUser(r.ctx, "ada", "pw"))
		_, err := r.client.ChangeRules(r.ctx,
			[]*multiraftv1.AccessRule{{Principal: "User:ada", Operation: "read", Kind: "topic", Name: "orders"}}, nil)
		must(t, err)

		r.userAndPassword = "root:secret"
		r.awaitPageContains("/topic?name=orders", "PAID", "BONUS", "schema 9 not found", "0000000009")
		r.awaitPageContains("/topic?name=orders&find=bonus", "1 found", "Decoded with schema 2")

		r.userAndPassword = "ada:pw"
		r.awaitPageContains("/tail?name=orders", "PAID", "not authorized to read schema 2")
		r.awaitPageContains("/topic?name=orders&find=bonus", "0 found", "searched only as bytes")
		r.wantPageWithout("/topic?name=orders", 200, "BONUS")
		r.wantPageWithout("/schemas", 200, "salaries")
		r.wantPageWithout("/subject?name=salaries-value", 403, "BONUS")
	})
}
