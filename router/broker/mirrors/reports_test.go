package mirrors

import (
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func TestReportDropsUnknownFields(t *testing.T) {
	req := &multiraftv1.ReportMirrorsRequest{
		Topics: []*multiraftv1.MirrorTopicReport{{Problems: []*multiraftv1.HealthReason{{What: "x"}}}},
		Groups: []*multiraftv1.MirrorGroupReport{{Group: "g"}},
	}
	want := proto.Clone(req)

	unknown := protowire.AppendString(protowire.AppendTag(nil, 99, protowire.BytesType), "any size")
	for _, m := range []proto.Message{req.Topics[0], req.Topics[0].Problems[0], req.Groups[0]} {
		m.ProtoReflect().SetUnknown(unknown)
	}

	if err := sanitizeReport(req); err != nil || !proto.Equal(req, want) {
		t.Errorf("sanitizeReport() = %v, %v, want %v", req, err, want)
	}
}

func TestNamedReportsAreBoundedAndExpire(t *testing.T) {
	var reports namedReports[int]
	now := time.Unix(1, 0)
	for i, name := range []string{"a", "b", "a"} {
		if got, want := reports.put(name, i, now, 1), name == "a"; got != want {
			t.Errorf("put(%s) with a limit of 1 = %v, want %v", name, got, want)
		}
	}

	if got := reports.sorted(now.Add(namedReportLifetime)); len(got) != 1 || got[0] != 2 {
		t.Errorf("sorted() = %v, want only the latest report", got)
	}
	if got := reports.sorted(now.Add(namedReportLifetime + 1)); len(got) != 0 {
		t.Errorf("sorted() after the lifetime = %v, want no reports", got)
	}
}
