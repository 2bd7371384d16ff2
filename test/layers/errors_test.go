package layers

import (
	"go/ast"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/reflect/protoreflect"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

var backquotedConstantPattern = regexp.MustCompile("`([A-Z_]+)`")

// parseErrorDocTables parses the tables in docs/errors.md. It maps each row's first cell, without
// backquotes, to the rest of the row.
func parseErrorDocTables(t *testing.T) map[string]string {
	t.Helper()
	page, err := os.ReadFile("../../docs/errors.md")
	if err != nil {
		t.Fatal(err)
	}

	rows := make(map[string]string)
	for line := range strings.Lines(string(page)) {
		name, rest, ok := strings.Cut(strings.TrimPrefix(line, "| `"), "` | ")
		if !ok || !strings.HasPrefix(line, "| `") {
			continue
		}
		if _, twice := rows[name]; twice {
			t.Errorf("docs/errors.md has two rows for %s, want one", name)
		}
		rows[name] = rest
	}

	return rows
}

func TestErrorDocsListEveryRPC(t *testing.T) {
	rows := parseErrorDocTables(t)
	protocol, err := os.ReadFile("../../docs/grpc.md")
	if err != nil {
		t.Fatal(err)
	}

	known := make(map[string]bool)
	for _, f := range []protoreflect.FileDescriptor{
		multiraftv1.File_multiraft_v1_transaction_proto,
		multiraftv1.File_multiraft_v1_log_proto,
		multiraftv1.File_multiraft_v1_admin_proto,
		multiraftv1.File_multiraft_v1_consumer_proto,
		multiraftv1.File_multiraft_v1_access_proto,
		multiraftv1.File_multiraft_v1_transaction_admin_proto,
		multiraftv1.File_multiraft_v1_mirror_proto,
		multiraftv1.File_multiraft_v1_queue_proto,
		raftv1.File_multiraft_raft_v1_raft_proto,
	} {
		for i := range f.Services().Len() {
			service := f.Services().Get(i)
			for j := range service.Methods().Len() {
				rpc := string(service.Name()) + "." + string(service.Methods().Get(j).Name())
				known[rpc] = true
				if rows[rpc] == "" {
					t.Errorf("docs/errors.md has no row for %s", rpc)
				}
				if f.Package() == "multiraft.v1" && !strings.Contains(string(protocol), "`"+rpc+"`") {
					t.Errorf("docs/grpc.md does not describe %s", rpc)
				}
			}
		}
	}

	for name := range rows {
		if strings.Contains(name, ".") && !known[name] {
			t.Errorf("docs/errors.md has a row for %s, which is no RPC", name)
		}
	}
}

func TestErrorDocsUseKnownReasonsAndCodes(t *testing.T) {
	rows := parseErrorDocTables(t)
	used := make(map[string]bool)
	for name, rest := range rows {
		if !strings.Contains(name, ".") {
			if first := backquotedConstantPattern.FindStringSubmatch(rest); first == nil || !isGRPCCode(first[1]) {
				t.Errorf("%s: the second cell is not a gRPC code: %s", name, rest)
			}
			continue
		}

		for _, m := range backquotedConstantPattern.FindAllStringSubmatch(rest, -1) {
			used[m[1]] = true
			peers := strings.HasPrefix(name, "RaftService.")
			if peers && !isGRPCCode(m[1]) || !peers && rows[m[1]] == "" {
				t.Errorf("the row of %s in docs/errors.md names the undocumented reason %s", name, m[1])
			}
		}
	}

	for name := range rows {
		// Every documented error reason must be listed for some RPC. LOGIN_FAILED is exempt,
		// because docs/errors.md states that any RPC can return it. STOPPING is exempt, because the
		// page lists it only among the common reasons.
		if !strings.Contains(name, ".") && !used[name] && name != "LOGIN_FAILED" && name != "STOPPING" {
			t.Errorf("no RPC names the reason %s", name)
		}
	}
}

// isGRPCCode reports whether name is a gRPC status code, spelled as in google.rpc.Code.
func isGRPCCode(name string) bool {
	var c codes.Code
	return c.UnmarshalJSON([]byte(strconv.Quote(name))) == nil
}

func TestErrorDocsListEveryClientReason(t *testing.T) {
	tree, err := loadTree(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}

	reasons := clientErrorReasons(tree)
	if len(reasons) == 0 {
		t.Fatal("client/errors.go declares no constants of type Reason: has it moved?")
	}

	rows := parseErrorDocTables(t)
	for _, r := range reasons {
		if rows[r] == "" {
			t.Errorf("docs/errors.md has no row for the reason %s", r)
		}
	}
}

// clientErrorReasons returns the values of the Reason constants in package client.
func clientErrorReasons(t *sourceTree) []string {
	var reasons []string
	at := slices.IndexFunc(t.files, func(f sourceFile) bool { return f.path == "client/errors.go" })
	if at < 0 {
		return nil
	}

	ast.Inspect(t.files[at].syntaxTree, func(n ast.Node) bool {
		spec, ok := n.(*ast.ValueSpec)
		if !ok {
			return true
		}
		if typ, ok := spec.Type.(*ast.Ident); !ok || typ.Name != "Reason" {
			return true
		}

		for _, v := range spec.Values {
			lit, ok := v.(*ast.BasicLit)
			if !ok {
				continue
			}
			if s, err := strconv.Unquote(lit.Value); err == nil {
				reasons = append(reasons, s)
			}
		}

		return true
	})
	return reasons
}
