package main

import (
	"context"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// schemaFixture runs mrctl against the registry of a real node.
type schemaFixture struct {
	*authFixture
	httpAddr, url string
}

func startSchemaFixture(t *testing.T, options ...nodes.Option) *schemaFixture {
	testkit.Integration(t)
	n := nodes.Start(t, 1, options...).Nodes[1]
	return &schemaFixture{&authFixture{
		T:    t,
		addr: n.ClientAddr(),
	}, n.HTTPAddr(), "http://" + n.HTTPAddr() + "/registry"}
}

// want runs a command line with --registry, and checks its exit code and a part of its output.
func (f *schemaFixture) want(line string, code int, text string) {
	f.Helper()
	r := f.runAs("", "", "", append(strings.Fields(line), "--registry", f.url)...)
	if r.exitCode != code || !strings.Contains(r.stdout+r.stderr, text) {
		f.Errorf("mrctl %s = %+v, want exit code %d and %q", line, r, code, text)
	}
}

func (f *schemaFixture) call(method, path, body string) string {
	f.Helper()
	req, err := http.NewRequestWithContext(f.Context(), method, f.url+path, strings.NewReader(body))
	testkit.Must(f, err)
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	testkit.Must(f, err)
	defer resp.Body.Close()

	data, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		f.Fatalf("%s %s = %s, %v, want status 200", method, path, data, err)
	}
	return string(data)
}

// proxy returns the URL of a proxy for the registry that calls observe before each request.
func (f *schemaFixture) proxy(observe func(*http.Request)) string {
	server := httptest.NewServer(&httputil.ReverseProxy{
		Transport: &http.Transport{DisableKeepAlives: true},
		Rewrite: func(r *httputil.ProxyRequest) {
			observe(r.In)
			r.SetURL(&url.URL{Scheme: "http", Host: f.httpAddr})
		},
	})
	f.Cleanup(server.Close)
	return server.URL + "/registry"
}

func (f *schemaFixture) registerSamples() {
	inner := f.writeFile("m.proto", `syntax = "proto3"; message M { int32 n = 1; }`)
	outer := f.writeFile("a.proto", `syntax = "proto3"; import "m.proto"; message A { M m = 1; }`)
	f.want("schema register z/m "+inner, 0, "ID 1")
	f.want("schema register a --reference m.proto=z/m:1 "+outer, 0, "ID 2")
	f.want("schema register n "+f.writeFile("n.avsc", `"int"`), 0, "ID 3")
	f.want("schema register n -o json "+f.writeFile("n.avsc", `"long"`), 0, `{"id":4,"subject":"n","version":2}`)
}

func TestSchemaCommands(t *testing.T) {
	f := startSchemaFixture(t)
	f.want("schema list -o json", 0, "[]")
	f.registerSamples()

	text := f.writeFile("s.avsc", `"string"`)
	f.want("schema register n "+text, 1, "incompatible")
	f.want("schema register n --dry-run "+text, 1, "version 2:")
	f.want("schema register n --dry-run -o json "+text, 1, `"compatible":false`)
	f.want("schema register new --dry-run "+text, 0, "nothing was registered")
	f.want("schema list", 0, "a\nn\nz/m\n")
	f.want("schema register n "+f.writeFile("s.json", "{,}"), 1, "not valid JSON")
	f.want("schema show ..", 1, `subject ".." not found`)
	f.want("schema show n --version 1", 0, `"int"`)
	f.want("schema show a -o json", 0, `"type":"PROTOBUF"`)

	f.want("schema compatibility full", 2, "pass FULL")
	f.want("schema compatibility n sideways", 2, "use one of")
	f.want("schema compatibility FULL", 0, "the registry is FULL")
	f.want("schema compatibility n", 0, `"n" is FULL`)

	f.want("schema delete n --version 0", 2, "at least 1")
	f.want("schema delete z/m", 1, "references it")
	f.want("schema delete n --version 1", 0, "soft-deleted versions [1]")
	f.want("schema delete n --version 1", 1, "--now")
	f.want("schema delete n --version 1 --now", 0, "permanently deleted versions [1]")
	f.want("schema delete n --now", 0, "permanently deleted versions [2]")

	f.url = "http://" + f.httpAddr
	f.want("schema list", 1, "ends in /registry")
	f.url = "https://" + f.httpAddr
	f.want("schema list", 4, "cannot reach")
}

func TestReadDecodeFallsBackToBytes(t *testing.T) {
	f := startSchemaFixture(t)
	f.registerSamples()
	f.want("schema delete a", 0, "")
	f.want("schema delete z/m", 0, "")

	undecodable := "plain\n\x00\x00\x00\x00\x09x\n\x00\x00\x00\x00\x03\xff\n"
	f.runAs("", "", "", "topic", "create", "t", "--partitions", "1")
	f.runAs("", "", "\x00\x00\x00\x00\x03\x0e:\x00\x00\x00\x00\x02\x00\n"+undecodable, "append", "t",
		"--key-separator", ":", "--input", "bytes")

	f.want("read t --decode", 1, "{}\n"+undecodable)
	f.want("read t --decode", 1, "offset 2: the value is printed as bytes")
	f.want("read t --decode", 1, "cannot decode 2 of the keys and values")
	f.want("read t --decode --max 2", 0, "{}\nplain\n")
	f.want("read t --decode --group g --print key,value", 1, "7\t{}\n")
	f.want("read t --decode -o json", 1, `","key_decoded":7,"value_decoded":{}}`+"\n")
}

func TestDecodeCommitsNothingWithoutRegistry(t *testing.T) {
	f := startSchemaFixture(t)
	f.want("schema register t-value "+f.writeFile("v.avsc", `"int"`), 0, "")
	f.runAs("", "", "", "topic", "create", "t", "--partitions", "1")
	f.runAs("", "", "1\n2\n", "produce", "t", "--encode")

	var failuresLeft atomic.Int64
	proxy := &httputil.ReverseProxy{
		Transport: &http.Transport{DisableKeepAlives: true},
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: f.httpAddr}) },
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/schemas/ids/") && failuresLeft.Add(-1) >= 0 {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	f.url = server.URL + "/registry"

	failuresLeft.Store(math.MaxInt64)
	f.want("consume t --decode --group g --timeout 5s", 1, "503")

	failuresLeft.Store(2)
	f.want("consume t --decode --group g", 0, "1\n2\n")
}

func TestDeleteSchemasTopicNeedsForce(t *testing.T) {
	f := startSchemaFixture(t)
	f.want("schema register a "+f.writeFile("v.avsc", `"int"`), 0, "")
	wantDelete := func(flags string, code int, text string) {
		t.Helper()
		r := f.runAs("", "", "", strings.Fields("topic delete _schemas "+flags)...)
		if r.exitCode != code || !strings.Contains(r.stderr, text) {
			t.Fatalf("topic delete _schemas %s = %+v, want exit code %d and %q", flags, r, code, text)
		}
	}

	wantDelete("", 1, "holds the subjects")
	wantDelete("--now", 1, "--force")
	f.want("schema list", 0, "a\n")
	wantDelete("--force", 0, "")

	f.want("schema register b "+f.writeFile("v.avsc", `"int"`), 0, "")
	f.want("schema delete b", 0, "")
	wantDelete("", 0, "")
}

func TestSchemaImportResumes(t *testing.T) {
	source := startSchemaFixture(t)
	source.registerSamples()
	for _, line := range []string{"delete a", "delete z/m", "delete n --version 1", "compatibility n NONE",
		"compatibility FULL"} {
		source.want("schema "+line, 0, "")
	}

	target := startSchemaFixture(t)
	wantEqual := func(paths ...string) {
		t.Helper()
		for _, path := range paths {
			if got, want := target.call("GET", path, ""), source.call("GET", path, ""); got != want {
				t.Errorf("GET %s = %s, want %s", path, got, want)
			}
		}
	}

	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	proxy := target.proxy(func(r *http.Request) {
		if strings.Contains(r.URL.Path, "/subjects/a/") {
			interrupt()
		}
	})

	code := run(ctx, []string{"schema", "import", source.url, "--registry", proxy}, nil, io.Discard, io.Discard)
	if code == 0 || ctx.Err() == nil {
		t.Fatalf("import exited with %d, want an interruption", code)
	}
	target.want("schema register early "+target.writeFile("early.avsc", `"double"`), 1, "IMPORT")

	for range 2 {
		target.want("schema import "+source.url, 0, "subjects: 3, versions: 4")
		wantEqual("/schemas?deleted=true", "/config", "/config/n", "/mode")
	}

	// Each import skips 1,000 IDs.
	target.want("schema register y "+target.writeFile("y.avsc", `"float"`), 0, "ID 2005")
	source.call("PUT", "/mode/x", `{"mode":"IMPORT"}`)
	source.call("POST", "/subjects/x/versions", `{"schema":"\"bytes\"","id":2005}`)
	target.want("schema import "+source.url, 1, "belongs to a different schema")
	target.want("schema import "+source.url, 1, "--exclude-subject x leaves the subject out")
	target.want("schema mode", 0, "the registry is IMPORT")
	target.want("schema mode readwrite", 0, "the registry is READWRITE")
	target.want("schema mode IMPORT --subject n", 1, "--force")
	target.want("schema mode IMPORT --subject n --force", 0, `"n" is IMPORT`)
	target.want("schema mode READWRITE --subject n", 0, `"n" is READWRITE`)
	target.want("schema import --exclude-subject typo "+source.url, 1, `no subject "typo"`)
	target.want("schema import --exclude-subject x "+source.url, 0, "subjects: 3, versions: 4")

	target.call("PUT", "/mode", `{"mode":"READONLY"}`)
	target.want("schema import "+source.url, 1, "READONLY mode")
}

func TestSchemaImportKeepsEverySchema(t *testing.T) {
	const guid = "0a000000-0000-0000-0000-000000000001"
	source, target := startSchemaFixture(t), startSchemaFixture(t)
	source.want("schema mode IMPORT", 0, "")
	for subject, fields := range map[string]string{
		"broken":    `"id":1,"duplicateId":true,"schema":"message {"`,
		"duplicate": `"id":1,"duplicateId":true,"schema":"message D {}"`,
		"excluded":  `"id":5000,"schema":"message E {}"`,
		"dangling":  `"id":2,"schema":"import 'a';","references":[{"name":"a","subject":"gone","version":1}]`,
		"counted": `"id":3,"countsMapEntries":true,"guid":"` + guid + `","schema":"syntax = 'proto3'; ` +
			`message M { map<int32, int32> m = 1; message A { int32 a = 1; } message B { int32 b = 1; } }"`,
	} {
		source.call("POST", "/subjects/"+subject+"/versions", `{"schemaType":"PROTOBUF",`+fields+`}`)
	}

	command := "schema import --exclude-subject excluded " + source.url
	target.want(command, 0, `subject "broken": the schema is stored as it is`)
	target.want("schema register new "+target.writeFile("new.avsc", `"int"`), 0, "ID 6001")
	target.want(command, 0, "subjects: 4, versions: 4")
	target.want("schema show duplicate", 0, "message D")

	withoutDescriptors := source.proxy(func(r *http.Request) {
		if r.URL.Query().Has("format") {
			panic(http.ErrAbortHandler)
		}
	})
	startSchemaFixture(t).want("schema import "+withoutDescriptors, 0, "descriptor cannot be read")

	// Index 1 is the message A only if the map entry counts.
	const indexes, message = "\x04\x00\x02", "\x08\x07"
	c, err := client.Open(client.Config{Addrs: []string{target.addr}})
	testkit.Must(t, err)
	defer c.Close()

	target.runAs("", "", "", "topic", "create", "t", "--partitions", "1")
	guidPrefix := "\x01\x0a" + strings.Repeat("\x00", 14) + "\x01"
	header := client.Header{Key: "__value_schema_id", Value: []byte(guidPrefix + indexes)}
	_, err = c.AppendOnce(t.Context(), "t", 0,
		client.Record{Value: []byte("\x00\x00\x00\x00\x03" + indexes + message)},
		client.Record{Value: []byte(message), Headers: []client.Header{header}})
	testkit.Must(t, err)
	target.want("read t --decode", 0, `{"a":7}`+"\n"+`{"a":7}`)
	target.want("read t --decode --typed", 0, "decoded as M.A, but a Java or JavaScript producer may have meant M.B")
}

func TestSchemaImportSeparatesCredentials(t *testing.T) {
	f := startSchemaFixture(t, func(cfg *node.Config) {
		cfg.Authorization = true
		cfg.Admins = []string{"User:root"}
		cfg.User = "root"
		cfg.Password = "first"
	})

	source := startSchemaFixture(t)
	asRoot := " --user root --password-file " + f.writeFile("root", "first")
	f.want("schema import "+source.url, 5, "")

	for flags, want := range map[string]string{
		"": ":",
		" --source-user key --source-password-file " + f.writeFile("key", "second"): "key:second",
	} {
		proxy := source.proxy(func(r *http.Request) {
			if user, password, _ := r.BasicAuth(); user+":"+password != want {
				t.Errorf("the source received the login %s:%s, want %s", user, password, want)
			}
		})
		f.want("schema import "+proxy+asRoot+flags, 0, "import complete")
	}
}

func TestSchemaImportBoundsSource(t *testing.T) {
	f := startSchemaFixture(t)
	for text, want := range map[string]string{"x": "cycle", strings.Repeat("x", 2<<20): "limit of 1 MiB"} {
		source := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/subjects":
				fmt.Fprint(w, `[":.other:s","s"]`)
			case "/subjects/s/versions":
				fmt.Fprint(w, `[1]`)
			default:
				fmt.Fprintf(w, `{"id":1,"version":1,"schema":%q,"references":[{"subject":"s","version":1}]}`, text)
			}
		}))
		f.want("schema import "+source.URL, 1, want)
		source.Close()
	}
}

// TestSchemaPageCommandsRun runs the sh blocks of docs/registry.md, with only the addresses
// replaced. A comment line holds the output of the command before it.
func TestSchemaPageCommandsRun(t *testing.T) {
	f := startSchemaFixture(t)
	f.runPageCommand("mrctl cluster authorization prepare\n")
	source := startSchemaFixture(t)
	source.call("POST", "/subjects/old/versions", `{"schema":"\"int\""}`)

	page, err := os.ReadFile("../../docs/registry.md")
	testkit.Must(t, err)
	t.Chdir(t.TempDir())
	t.Setenv("MULTIRAFT_REGISTRY", f.url)

	var output string
	addresses := strings.NewReplacer("localhost:7091", f.httpAddr, "http://old-registry:8081", source.url)
	for _, block := range strings.Split(addresses.Replace(string(page)), "```sh\n")[1:] {
		block, _, _ = strings.Cut(block, "```")
		for line := range strings.Lines(block) {
			want, isOutput := strings.CutPrefix(line, "# ")
			if !isOutput {
				output = f.runPageCommand(line)
			} else if output != want {
				t.Errorf("output = %q, want %q", output, want)
			}
		}
	}

	f.want("schema show old", 0, "ID 1")
}

func (f *schemaFixture) runPageCommand(line string) string {
	script, args, hasMrctl := strings.Cut(line, "mrctl ")
	script = `curl() { command curl -sS --fail-with-body --noproxy '*' "$@"; }; ` + strings.TrimSuffix(script, "| ")
	output, err := exec.CommandContext(f.Context(), "sh", "-c", script).CombinedOutput()
	if err != nil {
		f.Fatalf("%s failed: %v: %s", line, err, output)
	}
	if !hasMrctl {
		return string(output)
	}

	r := f.runAs("", "", string(output), splitShellWords(args)...)
	if r.exitCode != 0 {
		f.Fatalf("%s = %+v, want exit code 0", line, r)
	}
	return r.stdout
}
