package audit

import (
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// DeleteRecordsRequest describes a deletion of records for the audit log. Other actions are
// described by their gRPC request, but the gRPC API has no request for this one.
type DeleteRecordsRequest struct {
	TopicID   uint64
	Partition uint32
	Before    int64
}

// withResponseDetails adds details from the response of a successful action, such as the ID that a
// joining node was assigned.
func withResponseDetails(a Action, resp any) Action {
	switch r := resp.(type) {
	case *multiraftv1.JoinNodeResponse:
		a.Target = NodeTarget(r.GetNodeId())
	case *multiraftv1.FinalizeUpgradeResponse:
		return a.WithDetail("version", r.GetVersion())
	case *multiraftv1.TransferLeaderResponse:
		a.details = nil
		return a.WithDetail("node", r.GetLeader())
	}
	return a
}

// isRoutineNodeRequestType reports whether nodes send this kind of request on their own in normal
// operation, as they do to register themselves.
func isRoutineNodeRequestType(req any) bool {
	switch req.(type) {
	case *multiraftv1.RegisterNodeRequest, *multiraftv1.BlockAutoCreateRequest:
		return true
	}
	return isBootstrapRequest(req)
}

// isBootstrapRequest reports whether req enables authorization in a new cluster.
func isBootstrapRequest(req any) bool {
	r, ok := req.(*multiraftv1.SetAuthorizationRequest)
	return ok && r.GetFirst() != nil
}
