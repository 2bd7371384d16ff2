package node

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestRegistryAPI(t *testing.T) {
	withRegistry(t, 3, func(t *testing.T, f *registryFixture) {
		script, err := os.ReadFile("testdata/registry_api.txt")
		must(t, err)
		f.through(1, 2, 3).run(strings.Split(string(script), "\n")...)
	})
}

func TestRegistryBehavesAsConfluent(t *testing.T) {
	withRegistry(t, 1, func(t *testing.T, f *registryFixture) {
		script, err := os.ReadFile("testdata/registry_confluent.txt")
		must(t, err)
		c := f.through(1)
		c.run(strings.Split(string(script), "\n")...)

		c.run(`PUT /config/a {"defaultMetadata":"` + strings.Repeat("a", 16<<10) + `"} => 413 16 KiB`)
		c.urls[0] = strings.TrimSuffix(c.urls[0], "/registry")
		c.run(`GET /subjects => 404 ends in /registry`, `GET /schemas/ids/1 => 404 ends in /registry`)
	})
}

// TestRegistryServesFranzGo uses four nodes, so that one has no replica of the topic.
func TestRegistryServesFranzGo(t *testing.T) {
	withRegistry(t, 4, func(t *testing.T, f *registryFixture) {
		ctx := t.Context()
		for i, subject := range []string{"a", "b/c", "d e", "f%"} {
			c := f.through(f.IDs()[i]).franz()
			created, err := c.CreateSchema(ctx, subject, namedSchema("A"))
			if err != nil || created.ID != 1 || created.Subject != subject {
				t.Fatalf("CreateSchema(%s) = %+v, %v, want ID 1", subject, created, err)
			}

			must(t, c.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatFull}, subject)[0].Err)
			if got := c.Compatibility(ctx, subject)[0]; got.Level != sr.CompatFull {
				t.Errorf("Compatibility(%s) = %+v, want FULL", subject, got)
			}

			check, err := c.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, -1, namedSchema("B"))
			if err != nil || check.Is || len(check.Messages) == 0 {
				t.Errorf("CheckCompatibility(renamed record) = %+v, %v, want reasons", check, err)
			}

			must(t, c.ResetCompatibility(ctx, subject)[0].Err)
			must(t, c.SetMode(ctx, sr.ModeReadOnly, subject)[0].Err)
			must(t, c.ResetMode(ctx, subject)[0].Err)
			must(t, c.DeleteSchema(ctx, subject, 1, sr.SoftDelete))

			if all, err := c.AllSchemas(sr.WithParams(ctx, sr.ShowDeleted)); len(all) != i+1 {
				t.Errorf("AllSchemas = %+v, %v, want %d versions", all, err, i+1)
			}
		}
	})
}

func TestRegistryEnforcesACLs(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		ca := newTestCA(t)
		auditPath := filepath.Join(t.TempDir(), "audit")
		n := startNodeWithAuthorization(t, ca, func(cfg *Config) { cfg.AuditLog = auditPath })
		_, err := n.grpcServices.ChangeRules(access.ContextWithoutCaller(t.Context()), &multiraftv1.ChangeRulesRequest{
			Add: []*multiraftv1.AccessRule{
				{Principal: "User:ada", Operation: "write", Kind: "topic", Name: "orders"},
				{Principal: "User:bob", Operation: "read", Kind: "topic", Name: "orders"},
				{Principal: "User:eve", Operation: "all", Kind: "topic", Name: "own"},
				{Principal: "User:lib", Operation: "write", Kind: "subject", Name: "acme/money.proto"},
			},
		})
		must(t, err)

		urls := []string{"https://" + n.HTTPAddr() + "/registry"}
		as := func(user string) registryClient { return registryClient{t, newHTTPClient(t, ca.clientTLS(user)), urls} }

		as("ada").run(
			`POST /subjects/orders-key/versions {$int} => 200 {"id":1}`,
			`POST /subjects/orders-value-key/versions {$int} => 403 40301`,
			`PUT /config/orders-key {"compatibility":"BACKWARD"} => 200 BACKWARD`,
			`GET /config/orders-key => 404 40408`,
			`PUT /config/orders-key {"compatibility":"NONE"} => 403 alter-configs`,
			`PUT /mode/orders-key {"mode":"READONLY"} => 403 alter-configs`,
			`DELETE /config/orders-key => 403 alter-configs`,
			`DELETE /mode/orders-key => 403 alter-configs`,
			`DELETE /subjects/orders-key => 403 delete`,
			`DELETE /subjects/orders-key/versions/1 => 403 delete`)
		as("root").run(
			`POST /subjects/inner/versions {$inner} => 200 {"id":2}`,
			`POST /subjects/orders-value/versions {$outer} => 200 {"id":3}`,
			`POST /subjects/hidden/versions {$int} => 200 {"id":1}`)
		as("bob").run(
			`GET /subjects => 200 ["orders-key","orders-value"]`,
			`GET /schemas/ids/1/subjects => 200 ["orders-key"]`,
			`GET /schemas/ids/2 => 200 fixed`,
			`GET /schemas/guids/ef524ea1-b91e-7317-3d93-8ade36c1db32 => 200 {$int}`,
			`GET /subjects/inner/versions/1 => 200 fixed`,
			`GET /subjects/inner/versions => 403 40301`,
			`GET /config => 200 BACKWARD`,
			`POST /subjects/orders-key/versions {$int} => 403 write`)
		as("eve").run(
			`GET /schemas => 200 []`,
			`GET /schemas/ids/2 => 403 40301`,
			`GET /schemas/guids/ef524ea1-b91e-7317-3d93-8ade36c1db32 => 404 may not read it`,
			`GET /subjects/missing/versions/1 => 403 40301`,
			`POST /subjects/orders-key {$int} => 403 40301`,
			`POST /subjects/own/versions {$outer} => 403 inner`,
			`PUT /config {"compatibility":"NONE"} => 403 cluster`,
			`PUT /mode/own {"mode":"IMPORT"} => 200 IMPORT`,
			`POST /subjects/own/versions {$long,"id":2147483647} => 403 cluster`)

		as("lib").run(
			`POST /subjects/acme%2Fmoney.proto/versions {$int} => 200 {"id":1}`,
			`GET /subjects => 200 ["acme/money.proto"]`,
			`GET /config => 200 BACKWARD`,
			`POST /subjects/acme%2Fb.proto/versions {$int} => 403 acl allow User:lib write subject:acme/b.proto`,
			`POST /subjects/orders-key/versions {$int} => 403 acl allow User:lib write topic:orders`)

		noCert := ca.clientTLS("anonymous").Clone()
		noCert.Certificates = nil
		anonymous := registryClient{t, newHTTPClient(t, noCert), urls}
		anonymous.run(`GET /schemas/ids/1 => 401 "error_code":401`)
		anonymous.urls = []string{"https://root:wrong@" + n.HTTPAddr() + "/registry"}
		anonymous.run(`GET /subjects => 401 "error_code":401`)

		checkRegistryQueries(t, n)

		must(t, n.Close())
		audit, err := os.ReadFile(auditPath)
		want := regexp.MustCompile(`User:ada.*"done","operation":"register-schema","target":"subject:orders-key"`)
		if !want.Match(audit) {
			t.Errorf("audit log = %s, %v, want a line that matches %s", audit, err, want)
		}
	})
}

// checkRegistryQueries checks that the Go methods apply the same permissions as the REST API.
func checkRegistryQueries(t *testing.T, n *Node) {
	for user, want := range map[string]registry.Code{"bob": 0, "eve": registry.Forbidden} {
		ctx := access.ContextWithCaller(t.Context(), access.Caller{User: user})
		if got, err := n.schemaRegistry.Subjects(ctx); err != nil || slices.Contains(got, "orders-key") != (want == 0) {
			t.Errorf("Subjects as %s = %v, %v, want exactly the readable subjects", user, got, err)
		}

		_, listErr := n.schemaRegistry.Versions(ctx, "orders-key")
		_, versionErr := n.schemaRegistry.Version(ctx, "orders-key", registry.Latest)
		_, parseErr := n.schemaRegistry.Parsed(ctx, 3)
		errs := []error{listErr, versionErr, parseErr}
		if slices.ContainsFunc(errs, func(err error) bool { return registry.CodeOf(err) != want }) {
			t.Errorf("queries as %s = %v, want code %d from all three", user, errors.Join(errs...), want)
		}
	}
}

// The upload takes longer than the initial time limit for the body, and than that for the request.
func TestRegistryAcceptsSlowUpload(t *testing.T) {
	withRegistry(t, 1, func(t *testing.T, f *registryFixture) {
		body, upload := io.Pipe()
		go func() {
			var err error
			for i := 0; i < 27 && err == nil; i++ {
				testkit.AdvanceClock(t, time.Second)
				_, err = upload.Write(bytes.Repeat([]byte(" "), 40<<10))
			}
			if err == nil {
				_, err = io.WriteString(upload, `{"schema":"\"int\""}`)
			}
			upload.CloseWithError(err)
		}()

		c := f.through(1)
		c.http.Timeout = time.Minute
		resp, err := c.http.Post(c.urls[0]+"/subjects/s/versions", "application/json", body)
		must(t, err)
		must(t, resp.Body.Close())
		if resp.StatusCode != http.StatusOK {
			t.Errorf("POST of a schema at 40 KiB/s = %s, want 200", resp.Status)
		}
	})
}
