package rpcs

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/reason"
)

func TestEveryRPCHasOneRow(t *testing.T) {
	declared := 0
	for file := range protoregistry.GlobalFiles.RangeFiles {
		if file.Package() != protoPackage {
			continue
		}

		for i := range file.Services().Len() {
			methods := file.Services().Get(i).Methods()
			for j := range methods.Len() {
				declared++
				m := methods.Get(j)
				r := byRequestName[m.Input().FullName()]
				if r == nil || len(r.Requires) == 0 || len(r.Reasons) == 0 {
					t.Errorf("%s needs a row with Requires and Reasons in its service's table", m.FullName())
				}
			}
		}
	}

	if len(All) != declared {
		t.Errorf("the tables have %d rows, want %d (one per RPC)", len(All), declared)
	}
}

// A test in router/grpcapi causes each reason that a row lists. Together, the two tests ensure that
// docs/errors.md describes no reason that cannot occur.
func TestEveryReasonHasAnRPC(t *testing.T) {
	// Authentication precedes the RPC, so no row lists its failure.
	isListed := map[reason.Reason]bool{reason.LoginFailed: true}
	for _, rpc := range All {
		for _, r := range rpc.Reasons {
			isListed[r] = true
		}
	}

	for r := reason.Unspecified + 1; r < reason.Count; r++ {
		if !isListed[r] {
			t.Errorf("no row lists the reason %s", r.Name())
		}
	}
}

func TestRPCWithoutRowIsDenied(t *testing.T) {
	for _, enabled := range []bool{false, true} {
		gate := access.NewAuthorizer(access.Config{Meta: metadata.EmptyState, Insists: enabled})
		// A context without a caller stands for the node itself, which has every permission.
		a := NewAuthorizer(t.Context(), gate, metadata.EmptyState(), nil)

		for _, method := range []string{"/multiraft.v1.AdminService/New", "/multiraft.v1.NewService/New"} {
			err := a.AuthorizeRequest(method, nil)
			if e, ok := errors.AsType[*reason.Error](err); !ok || e.Reason != reason.NotAllowed {
				t.Errorf("AuthorizeRequest(%s) with authorization %v = %v, want NOT_ALLOWED", method, enabled, err)
			}
		}

		if err := a.AuthorizeRequest("/grpc.health.v1.Health/Check", nil); err != nil {
			t.Errorf("AuthorizeRequest(health check) with authorization %v = %v, want nil", enabled, err)
		}
	}
}

// The actions of an RPC's requests have exactly the operations that its row lists.
// TestAuditLogHasEveryAdminRequest checks the lines that a cluster writes for such actions.
func TestAuditOperationsMatchRows(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for _, r := range All {
		requestType, err := protoregistry.GlobalTypes.FindMessageByName(r.RequestName())
		if err != nil {
			t.Fatal(err)
		}

		seen := map[string]bool{}
		for range 200 {
			req := requestType.New()
			setRandomFields(random, req)
			if actions := AuditActions(metadata.EmptyState(), req.Interface()); actions != nil {
				for a := range actions {
					seen[a.Operation] = true
				}
			}
		}

		got := slices.Sorted(maps.Keys(seen))
		if want := slices.Sorted(slices.Values(r.Audit.Operations)); !slices.Equal(got, want) {
			t.Errorf("audit operations of %s = %q, want those of its row: %q", r, got, want)
		}
	}
}

// setRandomFields sets about half of the flags, strings and lists in m. Such fields
// select the operation of a request.
func setRandomFields(random *rand.Rand, m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case random.IntN(2) == 0:
		case f.IsList():
			list := m.Mutable(f).List()
			list.Append(list.NewElement())
		case f.Kind() == protoreflect.BoolKind:
			m.Set(f, protoreflect.ValueOfBool(true))
		case f.Kind() == protoreflect.StringKind:
			m.Set(f, protoreflect.ValueOfString("x"))
		case f.Kind() == protoreflect.MessageKind && !f.IsMap():
			m.Mutable(f)
		}
	}
}
