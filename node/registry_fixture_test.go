package node

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node/internal/registryapi"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/test/testkit"
)

type registryFixture struct {
	*testCluster
	t     *testing.T
	admin *client.Client
}

func withRegistry(t *testing.T, size int, test func(*testing.T, *registryFixture), options ...func(*Config)) {
	if size > 1 {
		testkit.Integration(t)
	}

	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) { test(t, startRegistry(t, size, options...)) })
}

func startRegistry(t *testing.T, size int, options ...func(*Config)) *registryFixture {
	c := startCluster(t, size, options...)
	return &registryFixture{c, t, openClient(t, client.Config{Addrs: clientAddrs(c)})}
}

// through returns a client that sends its requests to the given nodes in turn.
func (f *registryFixture) through(ids ...raftcore.NodeID) registryClient {
	c := registryClient{t: f.t, http: newHTTPClient(f.t, nil)}
	for _, id := range ids {
		c.urls = append(c.urls, "http://"+f.Configs[id].HTTPAddr+"/registry")
	}
	return c
}

// withFaults returns a client of a second registry on node 1, with changed dependencies.
func (f *registryFixture) withFaults(change func(*registryapi.Config)) registryClient {
	cfg := f.Nodes[1].schemaRegistryConfig()
	change(&cfg)
	service := registryapi.New(cfg)
	f.t.Cleanup(service.Close)

	c := f.through(1)
	c.http.Transport = handlerTransport{service}
	return c
}

type handlerTransport struct{ http.Handler }

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result(), nil
}

func (f *registryFixture) topicID() uint64 {
	topic, _ := f.Nodes[1].core.Table().Meta.TopicByName(registry.Topic)
	return topic.GetTopicId()
}

func (f *registryFixture) wantHealthyWithNote(text string) {
	f.t.Helper()
	health, err := f.admin.ClusterHealth(f.t.Context())
	if !health.GetHealthy() || !strings.Contains(fmt.Sprint(health.GetNotes()), text) {
		f.t.Errorf("ClusterHealth = %v, %v, want healthy with a note about %q", health, err, text)
	}
}

type registryClient struct {
	t    *testing.T
	http *http.Client
	urls []string
}

var registryScriptMacros = strings.NewReplacer(
	"$int", `"schema":"\"int\""`,
	"$long", `"schema":"\"long\""`,
	"$string", `"schema":"\"string\""`,
	"$inner", `"schema":"{\"type\":\"fixed\",\"name\":\"F\",\"size\":1}"`,
	"$outer", `"schema":"[\"null\",\"F\"]","references":[{"name":"F","subject":"inner","version":1}]`,
	// These are spellings of one Protobuf file.
	"$file", `"schemaType":"PROTOBUF","schema":"`+protobufFile+`"`,
	"$java", `"schemaType":"PROTOBUF","schema":"syntax = 'proto3'; message M { repeated .M.XEntry x = 1; `+
		`message XEntry { option map_entry = true; int32 key = 1; int32 value = 2; } message A {} }"`,
	"$python", `"schemaType":"PROTOBUF","schema":"IkgKAU0SFAoBeBgBIAMoCzIJLk0uWEVudHJ5GigKBlhFbnRyeRILCgNrZXkY`+
		`ASABKAUSDQoFdmFsdWUYAiABKAU6AjgBGgMKAUFiBnByb3RvMw=="`,
)

const protobufFile = "syntax = 'proto3'; message M { map<int32, int32> x = 1; message A {} }"

// run runs lines of the form "METHOD PATH [BODY] => STATUS TEXT". The response must contain TEXT.
func (c registryClient) run(script ...string) {
	c.t.Helper()
	for i, line := range script {
		if line == "" || line[0] == '#' {
			continue
		}

		request, want, _ := strings.Cut(registryScriptMacros.Replace(line), " => ")
		wantStatus, wantText, _ := strings.Cut(want, " ")
		parts := strings.SplitN(request+" ", " ", 3)

		req, err := http.NewRequest(parts[0], c.urls[i%len(c.urls)]+parts[1], strings.NewReader(parts[2]))
		must(c.t, err)
		resp, err := c.http.Do(req)
		must(c.t, err)
		body, err := io.ReadAll(resp.Body)
		must(c.t, err)
		must(c.t, resp.Body.Close())

		if strconv.Itoa(resp.StatusCode) != wantStatus || !strings.Contains(string(body), wantText) {
			c.t.Errorf("%s = %d %s, want %s", request, resp.StatusCode, body, want)
		}
	}
}

func (c registryClient) franz() *sr.Client {
	franz, err := sr.NewClient(sr.URLs(c.urls...), sr.HTTPClient(c.http))
	must(c.t, err)
	return franz
}

func namedSchema(name string) sr.Schema {
	return sr.Schema{Schema: `{"type":"record","name":"` + name + `","fields":[]}`}
}

// registerAbove registers a new schema, whose ID must be above floor.
func (c registryClient) registerAbove(name string, floor int) int {
	c.t.Helper()
	id, err := c.franz().RegisterSchema(c.t.Context(), name, namedSchema(name), -1, -1)
	if err != nil || id <= floor {
		c.t.Fatalf("RegisterSchema(%s) = %d, %v, want an ID above %d", name, id, err, floor)
	}
	return id
}
