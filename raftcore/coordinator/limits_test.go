package coordinator

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestDocsLimitsMatchesCoordinator(t *testing.T) {
	page, err := os.ReadFile("../../docs/limits.md")
	if err != nil {
		t.Fatal(err)
	}

	l := Limits{}.withDefaults()
	for what, most := range map[string]string{
		"Members per coordinator":                            fmt.Sprint(l.Members),
		"Consumer groups per coordinator":                    fmt.Sprint(l.Groups),
		"Committed offsets per coordinator":                  fmt.Sprint(l.Offsets),
		"Member metadata and assignments per consumer group": fmt.Sprintf("%d MiB", l.GenerationBytes>>20),
		"Consumer group ID length":                           fmt.Sprintf("%d bytes", GroupIDBytesMax),
		"Metadata per committed offset":                      fmt.Sprintf("%d bytes", OffsetMetadataBytesMax),
		"Session timeout, server-side assignment":            fmt.Sprintf("%d s", l.SessionMillis/1000),
		"Topic subscription pattern length":                  fmt.Sprintf("%d bytes", patternBytesMax),
		"Session timeout, classic protocol": fmt.Sprintf("%d s to %d min",
			SessionTimeoutMillisMin/1000, SessionTimeoutMillisMax/60_000),
		"Offset retention for an empty consumer group": fmt.Sprintf("%d days",
			OffsetRetentionMillis/(24*60*60_000)),
	} {
		if row := "\n| " + what + " | " + most + " |\n"; !strings.Contains(string(page), row) {
			t.Errorf("docs/limits.md lacks the row %s", row)
		}
	}
}

func TestLimitsRejectOffsetCommitsAndJoins(t *testing.T) {
	r := newFixture(t)
	r.limits = Limits{Members: 2, Groups: 2, Offsets: 3, GenerationBytes: 1000}
	r.startNewTerm()
	commit := func(group string, partitions ...uint32) (got error) {
		c := &OffsetCommitRequest{Group: group, Generation: -1, Reply: func(err error) { got = err }}
		for _, p := range partitions {
			c.Offsets = append(c.Offsets, committedOffset(p))
		}
		r.coordinator.Serve(c)
		r.completeProposals(nil)
		return got
	}

	join := func(group string, metadata int) (got error) {
		r.coordinator.Serve(&JoinRequest{
			Group:                group,
			GeneratedMemberID:    group,
			SessionTimeoutMillis: SessionTimeoutMillisMin,
			ProtocolType:         "consumer",
			Protocols:            protocolsWithMetadataSize(metadata),
			Reply:                func(_ JoinResponse, err error) { got = err },
		})
		return got
	}

	for i, got := range []struct{ err, want error }{
		{commit("a", 0), nil},
		{commit("b", 0), nil},
		{commit("c", 0), ErrLimitReached},
		{commit("a", 1, 2), ErrLimitReached},
		{commit("a", 0, 1), nil},
		{commit("", 0), ErrInvalidGroupID},
		{commit(strings.Repeat("a", GroupIDBytesMax+1)), ErrInvalidGroupID},
		{commit("\xff"), ErrInvalidGroupID},
		{join("a", 1001), ErrLimitReached},
		{join("a", 10), nil},
		{join("a", 991), ErrLimitReached},
		{join("b", 10), nil},
		{join("b", 10), ErrLimitReached},
	} {
		if got.err != got.want {
			t.Errorf("OffsetCommit or JoinGroup request %d returned %v, want %v", i, got.err, got.want)
		}
	}
}

func TestLimitsApplyToServerAssignedGroups(t *testing.T) {
	r := newFixture(t)
	r.limits = Limits{Members: 3, Groups: 2, GenerationBytes: 1000}
	r.topics = func() Topics { return singleTestTopic }
	r.startNewTerm()

	join := func(group, member string, topics ...string) (got error) {
		r.coordinator.Serve(&ConsumerHeartbeatRequest{
			Group:            group,
			MemberID:         member,
			SubscribedTopics: append([]string{"t"}, topics...),
			Reply:            func(_ ConsumerHeartbeatResponse, err error) { got = err },
		})
		r.completeProposals(nil)
		return got
	}

	classic := func(member string) (got error) {
		r.coordinator.Serve(&JoinRequest{
			Group:                "a",
			MemberID:             member,
			SessionTimeoutMillis: SessionTimeoutMillisMin,
			ProtocolType:         consumerProtocolType,
			Protocols:            protocolsWithMetadataSize(0),
			Reply:                func(_ JoinResponse, err error) { got = err },
		})

		r.completeProposals(nil)
		return got
	}

	for i, got := range []struct{ err, want error }{
		{join("a", "1"), nil},
		{join("a", "2", strings.Repeat("x", 500)), ErrLimitReached},
		{join("a", strings.Repeat("x", memberIDBytesMax+1)), ErrUnknownMember},
		{join("b", "1"), nil},
		{join("c", "1"), ErrLimitReached},
		{join("a", "2"), nil},
		{join("a", "3"), ErrLimitReached},
		{classic("3"), ErrInconsistentProtocol},
		{join("", "1"), ErrInvalidGroupID},
		{join("a", "1", strings.Repeat("x", 500)), ErrLimitReached},
		{join("a", "1", "u"), nil},
	} {
		if got.err != got.want {
			t.Errorf("join request %d returned %v, want %v", i, got.err, got.want)
		}
	}
}
