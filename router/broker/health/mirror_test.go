package health

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func TestMirrorFindings(t *testing.T) {
	const now = 10_000_000
	const problem = `problems: {what: "source down"}`
	for _, c := range []struct{ status, problem, note string }{
		{`topics: {report_age_ms: 59999}`, "", ""},
		{`topics: {name: "t" report_age_ms: 60000 report: {` + problem + `}}`, "t is not being copied", ""},
		{`topics: {promoted: true report_age_ms: 60000 faults: {diverged: true}}`, "", ""},
		{`topics: {promoted: true report: {` + problem + `}}`, "source down", ""},
		{`skipped_topics: {` + problem + `} skipped_topics: {` + problem + `}`, "source down", ""},
		{`topics: {faults: {diverged: true from_offset: 7}}`, "differ at offset 7", ""},
		{`topics: {faults: {from_offset: 3 to_offset: 9 time_ms: 9000000}}`, "offsets 3 to 8", ""},
		{`topics: {faults: {from_offset: 3 to_offset: 9 time_ms: 1}}`, "", "offsets 3 to 8"},
		{`groups: {group: "g" error: "denied" state: MIRROR_GROUP_STATE_ON_BOTH_SIDES}`, "denied", "both clusters"},
	} {
		status := &multiraftv1.ListMirrorsResponse{}
		if err := prototext.Unmarshal([]byte(c.status), status); err != nil {
			t.Fatal(err)
		}

		matches := func(got []*multiraftv1.HealthReason, want string) bool {
			return len(got) == min(len(want), 1) && strings.Contains(fmt.Sprint(got), want)
		}
		if problems, notes := MirrorFindings(status, now); !matches(problems, c.problem) || !matches(notes, c.note) {
			t.Errorf("MirrorFindings(%s) = %v, %v, want %q, %q", c.status, problems, notes, c.problem, c.note)
		}
	}
}
