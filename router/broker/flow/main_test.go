package flow

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func checkErrorReason(t *testing.T, err error, want reason.Reason) {
	t.Helper()
	if got := reason.FromError(err); err == nil || got != want {
		t.Fatalf("call returned %v with reason %q, want %s", err, got.Name(), want.Name())
	}
}

var must = testkit.Must
