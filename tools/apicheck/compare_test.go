package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"strings"
	"testing"
)

type singleImporter struct{ imported *types.Package }

func (i singleImporter) Import(string) (*types.Package, error) { return i.imported, nil }

// compileAlias returns a public package that only has an alias of the type T in the declarations.
func compileAlias(t *testing.T, declarations string) *types.Package {
	return compile(t, "package inner; "+declarations, `package client; import "inner"; type Alias = inner.T`)
}

// compile returns the package of the last source. Each source may import the previous one.
func compile(t *testing.T, sources ...string) (p *types.Package) {
	for _, source := range sources {
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, "", source, 0)
		if err != nil {
			t.Fatal(err)
		}

		config := types.Config{Importer: singleImporter{p}}
		p, err = config.Check(modulePrefix+file.Name.Name, files, []*ast.File{file}, nil)
		if err != nil {
			t.Fatal(err)
		}
	}
	return p
}

func TestChangesBehindAlias(t *testing.T) {
	const nested = "type T struct{ F func() map[int][]*U }; type U int; "
	for _, c := range []struct{ before, after, want string }{
		{"type T struct{ A, b int; N *T }", "type T struct{ A, C int; N *T }", ""},
		{"type T struct{ A U }; type U int", "type T struct{ A V }; type V int", ""},
		{"type T interface{ m() }", "type T interface{ m(); N() }", ""},
		{"type T struct{ A int }", "type T struct{ B int }", "inner.T.A: removed"},
		{"type T struct{ A int }", "type T struct{ A uint }", "inner.T.A: changed from int to uint"},
		{"type T struct{ a int }", "type T struct{ a []int }", "inner.T: no longer comparable"},
		{"type T struct{ A int }", "type T struct{ u }; type u struct{ A int }", "inner.T.A: moved"},
		{"type T struct{ *u }; type u struct{ A int }", "type T struct{}", "inner.T.A: removed"},
		{"type T struct{ A, B *T }", "type T struct{ A *T; B *U }; type U T", "inner.T.B: changed"},
		{"type T interface{ M() }", "type T interface{ M(); N() }", "inner.T.N: added to an interface"},
		{nested + "func (*U) M() {}", nested, "inner.U.M: removed"},
		{nested + "func (U) M() {}", nested + "func (*U) M() {}", "inner.U.M: removed"},
		{nested + "func (U) M() {}", nested + "func (U) M(int) {}", "inner.U.M: changed"},
	} {
		before, after := compileAlias(t, c.before), compileAlias(t, c.after)
		got := describeChanges("62d9825a", before, after)
		if !strings.HasPrefix(got, c.want) || c.want == "" && got != "" {
			t.Errorf("changes from %q to %q = %q, want %q", c.before, c.after, got, c.want)
		}
	}
}

func describeChanges(release string, before, after *types.Package) string {
	current := map[string]*types.Package{after.Path(): after}
	return strings.Join(findBreakingChanges([]*types.Package{before}, current, scopeOfRelease(release)), "\n")
}

// A release after 0.5.0 promises only the members that the public packages declare.
func TestChangesAfterRelease5(t *testing.T) {
	const public = `package client; import "inner"; type Alias = inner.T; `
	before := compile(t, "package inner; type T struct{ A int }", public+"type Own struct{ B int }")

	after := compile(t, "package inner; type T struct{}", public+"type Own struct{ B int }")
	if got := describeChanges("later", before, after); got != "" {
		t.Errorf("changes after removing an inner member = %q, want none", got)
	}

	after = compile(t, "package inner; type T struct{ A int }", public+"type Own struct{}")
	if got := describeChanges("later", before, after); !strings.Contains(got, "client.Own.B: removed") {
		t.Errorf("changes after removing a public member = %q, want its removal", got)
	}
}

func TestIsPublic(t *testing.T) {
	for dir, want := range map[string]bool{
		"client": true, "client/backup": true, "router": true, "transport/tlsfiles/issue": true,
		"router/broker": false, "node/internal": false, "node/internal/workers": false,
		"proto/multiraft/v1": false, "transport": false, "nodes": false, "actors": false,
	} {
		if got := isPublic(modulePrefix + dir); got != want {
			t.Errorf("isPublic(%s) = %v, want %v", dir, got, want)
		}
	}
}
