package actors

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A mailbox accepts any value, so the compiler cannot require that a new message implements Request.
// This test requires the declaration that makes the compiler check it.
func TestMessagesWithReplyAreRequests(t *testing.T) {
	t.Parallel()
	paths, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}

	var withReply, declared []string
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}

		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}

		for node := range ast.Preorder(file) {
			switch spec := node.(type) {
			case *ast.TypeSpec:
				if s, ok := spec.Type.(*ast.StructType); ok && slices.ContainsFunc(s.Fields.List, carriesReply) {
					withReply = append(withReply, spec.Name.Name)
				}
			case *ast.ValueSpec:
				if name, ok := spec.Type.(*ast.Ident); ok && name.Name == "Request" && len(spec.Values) == 1 {
					declared = append(declared, types.ExprString(spec.Values[0]))
				}
			}
		}
	}

	if !slices.Contains(withReply, "Propose") {
		t.Fatalf("messages with a reply = %v, want them to include Propose", withReply)
	}
	for _, name := range withReply {
		if value := "(*" + name + ")(nil)"; !slices.Contains(declared, value) {
			t.Errorf("%s carries a reply but is not declared as a Request, want var _ Request = %s", name, value)
		}
	}
}

func carriesReply(f *ast.Field) bool {
	return slices.ContainsFunc(f.Names, func(n *ast.Ident) bool { return n.Name == "Reply" || n.Name == "Request" })
}
