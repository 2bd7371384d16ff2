package mirrors

import (
	"errors"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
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

	reports.expire(now.Add(namedReportLifetime))
	if got := reports.sorted(); len(got) != 1 || got[0] != 2 {
		t.Errorf("sorted() = %v, want only the latest report", got)
	}

	reports.expire(now.Add(namedReportLifetime + 1))
	if got := reports.sorted(); len(got) != 0 {
		t.Errorf("sorted() after the lifetime = %v, want no reports", got)
	}
}

func TestLastReportsOutliveCopier(t *testing.T) {
	stopped := time.Unix(1, 0)
	later := stopped.Add(time.Hour)
	last := &multiraftv1.ReportMirrorsRequest{
		Topics: []*multiraftv1.MirrorTopicReport{{Name: "skipped"}},
		Groups: []*multiraftv1.MirrorGroupReport{
			{Group: "ready", State: multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_READY},
			{Group: "waiting", State: multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_WAITING},
		},
	}

	for _, tt := range []struct {
		name                        string
		isPromoted, hasLaterReports bool
		want                        []string
	}{
		{name: "following", want: []string{"skipped", "waiting"}},
		{name: "promoted", isPromoted: true},
		{name: "copier restarted", hasLaterReports: true},
	} {
		var table reportTable
		err := table.add(last, metadata.EmptyState(), stopped)
		if tt.hasLaterReports {
			err = errors.Join(err, table.add(&multiraftv1.ReportMirrorsRequest{}, metadata.EmptyState(), later))
		}

		resp := &multiraftv1.ListMirrorsResponse{Topics: []*multiraftv1.MirroredTopic{{Promoted: tt.isPromoted}}}
		table.fill(resp, later)

		var got []string
		for _, topic := range resp.GetSkippedTopics() {
			got = append(got, topic.GetName())
		}
		for _, g := range resp.GetGroups() {
			got = append(got, g.GetGroup())
		}
		if err != nil || !slices.Equal(got, tt.want) {
			t.Errorf("%s: reports = %q, %v, want %q", tt.name, got, err, tt.want)
		}
	}
}
