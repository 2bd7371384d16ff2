package output

import (
	"fmt"
	"io"

	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// HealthReason describes one problem found by a health check, with its cause and a suggested fix.
type HealthReason struct {
	Problem      string `json:"what"`
	Cause        string `json:"why"`
	SuggestedFix string `json:"try"`
	// RaftGroups is the number of Raft groups that a merged problem stands for.
	RaftGroups uint32 `json:"raft_groups,omitempty"`
	// Kind is the stable name of the kind of finding. Node and Group are set if they apply.
	Kind  string `json:"kind,omitempty"`
	Node  uint64 `json:"node,omitempty"`
	Group uint64 `json:"group,omitempty"`
}

// ConvertHealthReasons converts protobuf health check results to their printable form. The result
// is never nil, so JSON shows [] rather than null.
func ConvertHealthReasons(all []*multiraftv1.HealthReason) []HealthReason {
	reasons := []HealthReason{}
	for _, r := range all {
		reasons = append(reasons, HealthReason{
			Problem: r.GetWhat(), Cause: r.GetWhy(), SuggestedFix: r.GetTry(), RaftGroups: r.GetRaftGroups(),
			Kind: r.GetKind(), Node: r.GetNodeId(), Group: r.GetGroupId(),
		})
	}
	return reasons
}

// WriteHealthReasons prints each problem with its cause and suggested fix.
func WriteHealthReasons(w io.Writer, reasons []HealthReason) {
	for _, r := range reasons {
		fmt.Fprintf(w, "\nWhat:\t%s\nWhy:\t%s\nTry:\t%s\n", usertext.Printable(r.Problem), usertext.Printable(r.Cause),
			usertext.Printable(r.SuggestedFix))
	}
}
