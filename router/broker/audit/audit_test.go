package audit_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/broker/rpcs"
	"github.com/multiraftd/multiraftd/router/reason"
)

// newOrigin returns an Origin whose audit log appends each line to lines.
func newOrigin(lines *[]string) audit.Origin {
	return audit.Origin{Node: 1, Authorizer: access.NewAuthorizer(access.Config{Noted: func(e access.Event) {
		*lines = append(*lines, strings.TrimSpace(string(e.Decision)+" "+e.Act+" "+e.Details))
	}})}
}

// One action of a client request (an ActionResult) must produce one audit log line, however many
// broker calls are made for it.
func TestActionWithManyCallsLogsOneLine(t *testing.T) {
	failed := reason.Errorf(reason.NoSuccessor, "no replica has caught up")
	for want, errs := range map[string][]error{ // order does not matter
		"done":    {failed, failed, nil},
		"failed":  {failed, failed},
		"unknown": {context.DeadlineExceeded, failed},
		"refused": {reason.Errorf(reason.NotAllowed, "denied by the leader")},
	} {
		var lines []string
		o := newOrigin(&lines)
		ctx, request := audit.StartBatchRequest(access.ContextWithCaller(t.Context(), access.Caller{}), o.Authorizer)
		for _, err := range errs {
			_, call := audit.StartCall(ctx, o, &multiraftv1.TransferLeaderRequest{Topic: "t"}, rpcs.AuditActions)
			call.LogIfSucceeded(nil, err)
			call.End(err)
		}

		request.LogActionResult(audit.ActionResult{
			Action:   audit.NewAction(audit.TransferLeader, "topic:t/0"),
			Err:      errs[len(errs)-1],
			Decision: access.Failed,
		})

		request.End()
		if !slices.Equal(lines, []string{want + " transfer-leader topic:t/0"}) {
			t.Errorf("audit log after calls returning %v = %q, want one %q line", errs, lines, want)
		}
	}
}

func TestAppliedChangeLoggedDespiteError(t *testing.T) {
	var lines []string
	o := newOrigin(&lines)
	req := &multiraftv1.AlterTopicRequest{Topic: &multiraftv1.AlterTopicRequest_Name{Name: "t"}}
	err := audit.MarkChangeApplied(reason.Errorf(reason.NoLeader, "some leaders have not confirmed the change"))
	ctx, request := audit.StartRequest(t.Context(), o.Authorizer)
	_, call := audit.StartCall(ctx, o, req, rpcs.AuditActions)
	call.LogIfSucceeded(nil, err)
	request.LogResult(rpcs.AuditActions(nil, req), err)
	request.End()
	if !slices.Equal(lines, []string{"done alter-topic topic:t"}) {
		t.Errorf("audit log of an applied change that returned an error = %q, want only \"done alter-topic topic:t\"",
			lines)
	}
}

func TestRedundantACLChangeLoggedAsUnchanged(t *testing.T) {
	var lines []string
	rule := func(user string) *multiraftv1.AccessRule {
		return &multiraftv1.AccessRule{Principal: user, Operation: "alter", Kind: "cluster"}
	}
	ctx, call := audit.StartCall(t.Context(), newOrigin(&lines), &multiraftv1.ChangeRulesRequest{
		Remove: []*multiraftv1.AccessRule{rule("User:a"), rule("User:b")},
	}, rpcs.AuditActions)
	audit.SetAccessChange(ctx, nil, &metav1.ChangeAccess{})
	call.LogIfSucceeded(nil, nil)

	if !slices.Equal(lines, []string{
		"unchanged remove-acl acl:allow User:a alter cluster",
		"unchanged remove-acl acl:allow User:b alter cluster",
	}) {
		t.Errorf("audit log after removing two absent ACLs = %q, want one \"unchanged remove-acl\" line each", lines)
	}
}

func TestRequestLimitsAuditLines(t *testing.T) {
	var lines []string
	_, request := audit.StartBatchRequest(t.Context(), newOrigin(&lines).Authorizer)
	for range audit.LinesPerRequestMax + 1 {
		request.LogActionResult(audit.ActionResult{Err: errors.ErrUnsupported, Decision: access.Failed})
	}

	request.LogActionResult(audit.ActionResult{Decision: access.Done})
	if len(lines) != audit.LinesPerRequestMax+1 || lines[audit.LinesPerRequestMax] != "done" {
		t.Errorf("audit log of an oversized request has %d lines ending in %q, want %d ending in \"done\"",
			len(lines), lines[len(lines)-1], audit.LinesPerRequestMax+1)
	}
}

func TestMemberOffsetCommitNotAudited(t *testing.T) {
	o := newOrigin(new([]string))
	req := &multiraftv1.CommitOffsetsRequest{Group: "g", MemberId: "m", MemberEpoch: 1}
	allocations := testing.AllocsPerRun(10, func() { audit.StartCall(t.Context(), o, req, rpcs.AuditActions) })
	if allocations != 0 {
		t.Errorf("StartCall(member's offset commit) made %v allocations, want 0", allocations)
	}
}
