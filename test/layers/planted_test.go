package layers

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// findViolationsInFile returns the rule violations in a source tree that holds only the given file
// and a valid doc.go.
func findViolationsInFile(t *testing.T, filePath, source string) []string {
	t.Helper()
	dir := filePath[:strings.LastIndex(filePath, "/")]
	name := dir[strings.LastIndex(dir, "/")+1:]
	fsys := fstest.MapFS{
		dir + "/doc.go": {Data: []byte("// Package " + name + " is planted.\npackage " + name + "\n")},
		filePath:        {Data: []byte(source)},
	}
	tree, err := loadTree(fsys)
	if err != nil {
		t.Fatal(err)
	}
	return findStructureViolations(tree)
}

func TestStructureRulesAcceptValidPackage(t *testing.T) {
	found := findViolationsInFile(t, "actors/replica.go", `package actors

import (
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Limit is documented.
const Limit = 3 * time.Second

// Documented together.
var (
	A actor.Actor
	B raftpb.Message
)

// C is documented.
func C(store.KV) {}
`)
	if len(found) != 0 {
		t.Fatalf("violations in a valid package = %q, want none", found)
	}
}

func TestStructureRulesReportEachViolation(t *testing.T) {
	ours := func(p string) string { return "import _ \"" + modulePath + "/" + p + "\"" }
	for _, c := range []struct{ name, at, body, want string }{
		{"a package imports a higher layer", "raftcore/a.go", ours("actors"), "raftcore/a.go: imports actors;"},
		{"proto imports ours", "proto/x/a.go", ours("raftcore"), "imports raftcore;"},
		{"transport knows Raft's core", "transport/a.go", ours("raftcore"), "imports raftcore;"},
		{"the services import transport", "router/grpcapi/a.go", ours("transport"), "imports transport;"},
		{"the client knows the store", "client/a.go", ours("raftcore/store"), "imports raftcore/store;"},
		{"a machine imports the other",
			"raftcore/partition/a.go", ours("raftcore/metadata"), "imports raftcore/metadata;"},
		{"a test imports a higher layer", "transport/a_test.go", ours("actors"), "imports actors;"},
		{"the command line starts nodes", "cmd/mrctl/a.go", ours("node"), "imports node;"},
		{"actors speak gRPC", "actors/a.go", `import _ "google.golang.org/grpc/codes"`,
			"imports google.golang.org/grpc/codes, which belongs"},
		{"actors open files", "actors/a.go", `import _ "os"`, "imports os:"},
		{"actors open sockets", "actors/a.go", `import _ "net"`, "imports net:"},
		{"a clock under another name", "actors/a.go", "import clock \"time\"\nvar now = clock.Now",
			"actors/a.go:3: uses clock.Now"},
		{"a timer in the Router", "router/dispatch/a.go", "import \"time\"\nfunc f() { <-time.After(1) }",
			"uses time.After"},
		{"a goroutine in the Router", "router/dispatch/a.go", "func f() { go f() }",
			"router/dispatch/a.go:2: go statement"},
		{"a goroutine in a closure in an actor", "actors/a.go", "func f() { func() { go f() }() }", "go statement"},
		{"a goroutine in the log", "raftcore/store/log.go", "func f() { go f() }", "go statement"},
		{"a file read in the log", "raftcore/store/log.go", `import _ "os"`, "imports os:"},
		{"randomness in the core", "raftcore/a.go", `import _ "math/rand/v2"`, "imports math/rand/v2"},
		{"a lock in the core", "raftcore/a.go", `import _ "sync"`, "imports sync:"},
		{"a logger in a machine", "raftcore/metadata/a.go", `import _ "log/slog"`, "imports log/slog"},
		{"actors in the transport", "transport/a.go", `import _ "github.com/asynkron/protoactor-go/actor"`,
			"must not depend on the actor library"},
		{"Raft in the Router", "router/dispatch/a.go", `import _ "go.etcd.io/raft/v3"`, "only raftcore runs Raft"},
		{"Pebble outside its package", "raftcore/store/log.go", `import _ "github.com/cockroachdb/pebble/v2"`,
			"which belongs in"},
		{"a generic package name", "raftcore/util/a.go", "", "raftcore/util: the name is too generic"},
		{"a helper imports a feature", "internal/x/a.go", ours("registry"), "imports registry;"},
		{"a package outside the layers", "storage/a.go", "", "the package is in no layer"},
		{"an unknown top-level directory", "storage/a.go", "", "storage: is not allowed at the top level"},
		{"a sleep in a test", "client/a_test.go", "import \"time\"\nfunc f() { time.Sleep(1) }",
			"uses time.Sleep: wait for"},
		{"an undocumented function", "client/a.go", "func F() {}", "client/a.go:2: F has no doc comment"},
		{"an undocumented type", "client/a.go", "type T int", "T has no doc comment"},
		{"an undocumented constant", "client/a.go", "const (\n\tA = 1 // documented\n\tB = 2\n)",
			"client/a.go:4: B has no doc comment"},
	} {
		t.Run(c.name, func(t *testing.T) {
			name := c.at[:strings.LastIndex(c.at, "/")]
			name = name[strings.LastIndex(name, "/")+1:]
			found := findViolationsInFile(t, c.at, "package "+name+"\n"+c.body)
			if !slices.ContainsFunc(found, func(f string) bool { return strings.Contains(f, c.want) }) {
				t.Errorf("violations in %s = %q, want one with %q", c.at, found, c.want)
			}
		})
	}
}

func TestDocCommentRequiredUnlessGenerated(t *testing.T) {
	const generated = "// Code generated by x. DO NOT EDIT.\npackage v1\nfunc F() {}\n"
	tree, err := loadTree(fstest.MapFS{
		"proto/v1/a.pb.go": {Data: []byte(generated + strings.Repeat("var _ int\n", fileLinesMax))},
		"client/a.go":      {Data: []byte("package client\n")},
	})
	if err != nil {
		t.Fatal(err)
	}

	want := []string{"client: has no doc.go with a package comment"}
	if found := findStructureViolations(tree); !slices.Equal(found, want) {
		t.Errorf("violations = %q, want %q", found, want)
	}
}

func TestStructureRulesSkipExemptFiles(t *testing.T) {
	const sleeper = "package store\nimport (\"os\"; \"time\"; \"github.com/cockroachdb/pebble/v2\")\n" +
		"func f() { go f(); time.Sleep(1); os.Exit(1); pebble.Open() }\n"
	tree, err := loadTree(fstest.MapFS{
		"raftcore/store/doc.go":         {Data: []byte("// Package store.\npackage store\n")},
		"raftcore/store/disk/doc.go":    {Data: []byte("// Package disk.\npackage disk\n")},
		"raftcore/store/disk/pebble.go": {Data: []byte(sleeper)},
		"raftcore/testdata/bad.go":      {Data: []byte("not Go")},
		"tools/go.mod":                  {Data: []byte("module tools\n")},
		"tools/undocumented.go":         {Data: []byte("package tools\nfunc F() {}\n")},
	})
	if err != nil {
		t.Fatal(err)
	}
	if found := findStructureViolations(tree); len(found) != 0 {
		t.Errorf("violations in exempt files = %q, want none", found)
	}
}

func TestLoadTreeRejectsSyntaxErrors(t *testing.T) {
	for i, source := range []string{"", "package", "package a\nfunc {"} {
		if _, err := loadTree(fstest.MapFS{fmt.Sprintf("client/%d.go", i): {Data: []byte(source)}}); err == nil {
			t.Errorf("loadTree(%q) succeeded, want a syntax error", source)
		}
	}
}
