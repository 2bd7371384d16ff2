package grpcapi

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/reason"
)

func wantReason(t *testing.T, err error, want reason.Reason) {
	t.Helper()
	if err == nil {
		t.Fatalf("call succeeded, want error %s", want.Name())
	}
	if got := rpcErrorFromStatus(err); got.reason != want || got.code != statusByReason[want].code {
		t.Fatalf("call failed with reason %q, code %v (%q), want %s, code %v",
			got.reason.Name(), got.code, got.message, want.Name(), statusByReason[want].code)
	}
}

// parseErrorDocRows parses the tables in docs/errors.md. It maps each row's first cell, without
// backquotes, to the remaining cells.
func parseErrorDocRows(t *testing.T) map[string][]string {
	t.Helper()
	page, err := os.ReadFile("../../docs/errors.md")
	must(t, err)
	rows := map[string][]string{}

	for line := range strings.Lines(string(page)) {
		cells := strings.Split(strings.Trim(strings.TrimSpace(line), "|"), "|")
		if name := strings.TrimSpace(cells[0]); strings.HasPrefix(name, "`") && len(cells) > 1 {
			rows[strings.Trim(name, "`")] = cells[1:]
		}
	}

	return rows
}

// codeHasName reports whether name, such as OUT_OF_RANGE, is the name of code c.
func codeHasName(c codes.Code, name string) bool {
	return strings.EqualFold(strings.ReplaceAll(strings.Trim(strings.TrimSpace(name), "`"), "_", ""), c.String())
}

func TestErrorDocsMatchCodesAndRetries(t *testing.T) {
	rows := parseErrorDocRows(t)
	for r := reason.Unspecified + 1; r < reason.Count; r++ {
		row, ok := rows[r.Name()]
		if !ok {
			t.Errorf("docs/errors.md has no row for %s", r.Name())
			continue
		}

		if !codeHasName(statusByReason[r].code, row[0]) ||
			(strings.TrimSpace(row[1]) == "yes") != (statusByReason[r].retry > 0) {
			t.Errorf("docs/errors.md lists %s with code %q and retry %q, want it to match code %v and retry delay %v",
				r.Name(), row[0], row[1], statusByReason[r].code, statusByReason[r].retry)
		}
	}

	for name := range rows {
		if reason.FromName(name) == reason.Unspecified {
			t.Errorf("docs/errors.md lists the unknown error reason %s, want only defined reasons", name)
		}
	}
}

func TestUnclassifiedErrorKeepsMessage(t *testing.T) {
	f := rpcErrorFromBroker(request.ClassifyError(errors.New("odd"), metadata.EmptyState()))
	if f.reason != reason.Unspecified || f.code != codes.Unknown || f.message != "odd" {
		t.Errorf("RPC error for an unclassified error = %+v, want no reason, code Unknown and message \"odd\"", f)
	}
}

// An error from another node must reach the client unchanged, even with a code or a reason that
// this build does not know.
func TestRemoteErrorReachesClientUnchanged(t *testing.T) {
	for _, err := range []error{
		status.Error(codes.Unimplemented, "unknown method"),
		context.DeadlineExceeded,
		tooManyConnectionsError(7),
		rpcErrorFromAppendError(&multiraftv1.AppendError{
			Code:    int32(codes.FailedPrecondition),
			Reason:  "OF_A_LATER_BUILD",
			Message: "no",
		}),
	} {
		want := rpcErrorFromStatus(err).GRPCStatus().Proto()
		for _, passed := range []error{toBrokerError(err), err} {
			got := rpcErrorFromBroker(request.ClassifyError(passed, metadata.EmptyState())).GRPCStatus().Proto()
			if !proto.Equal(got, want) {
				t.Errorf("status of a relayed remote error = %v, want %v", got, want)
			}
		}
	}
}
