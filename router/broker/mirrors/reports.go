package mirrors

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/reason"
)

// These limits bound the memory for reports.
const (
	problemsPerTopicMax = 5
	textBytesMax        = 1024
	skippedTopicsMax    = 10_000
	groupsMax           = 50_000
)

// namedReportLifetime is the age at which a report about a skipped topic or a consumer group expires.
// It is short, because an outdated report could call a consumer group ready to move.
const namedReportLifetime = 20 * time.Second

type received[T any] struct {
	report T
	at     time.Time
}

func (r received[T]) isOutdated(now time.Time) bool { return now.Sub(r.at) > namedReportLifetime }

// topicKey identifies one period in which a topic is mirrored.
type topicKey struct {
	topicID     uint64
	startMillis int64
}

// reportTable holds the latest reports of all copiers. The reports are never modified. The zero value
// is ready for use.
type reportTable struct {
	mu sync.Mutex
	// topics keeps a report for as long as its topic is mirrored, so that a forced promotion can show
	// the last known lag. A nil report holds the time at which the wait for the first report began.
	topics         map[topicKey]received[*multiraftv1.MirrorTopicReport]
	skippedTopics  namedReports[*multiraftv1.MirrorTopicReport]
	groups         namedReports[*multiraftv1.MirrorGroupReport]
	excludedTopics namedReports[string]
	lastReportAt   time.Time
}

// sanitizeReport checks the limits of a report. It also removes unknown fields, whose size the limits
// would not bound.
func sanitizeReport(req *multiraftv1.ReportMirrorsRequest) error {
	longestInTopics := 0
	for _, t := range req.GetTopics() {
		if max(len(t.GetProblems()), len(t.GetRisks())) > problemsPerTopicMax {
			return reason.InvalidField("problems", "a topic's report may have at most %d problems and %[1]d risks",
				problemsPerTopicMax)
		}

		texts := slices.Clone(t.GetProblems())
		for _, r := range t.GetRisks() {
			r.ProtoReflect().SetUnknown(nil)
			if r.GetReason() != nil {
				texts = append(texts, r.GetReason())
			}
		}

		t.ProtoReflect().SetUnknown(nil)
		longestInTopics = max(longestInTopics, len(t.GetName()))
		for _, p := range texts {
			p.ProtoReflect().SetUnknown(nil)
			longestInTopics = max(longestInTopics, len(p.GetWhat()), len(p.GetWhy()), len(p.GetTry()))
		}
	}

	for _, name := range req.GetExcludedTopics() {
		longestInTopics = max(longestInTopics, len(name))
	}

	longestInGroups := 0
	for _, g := range req.GetGroups() {
		g.ProtoReflect().SetUnknown(nil)
		longestInGroups = max(longestInGroups, len(g.GetGroup()), len(g.GetError()), len(g.GetWaitingReason()))
	}
	return cmp.Or(checkTextSize("topics", longestInTopics), checkTextSize("groups", longestInGroups))
}

func checkTextSize(field string, bytes int) error {
	if bytes > textBytesMax {
		return reason.InvalidField(field, "the report has a text of %d bytes, but the limit is %d", bytes, textBytesMax)
	}
	return nil
}

func (r *reportTable) add(req *multiraftv1.ReportMirrorsRequest, meta *metadata.State, now time.Time) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.topics == nil {
		r.topics = map[topicKey]received[*multiraftv1.MirrorTopicReport]{}
	}

	r.lastReportAt = now
	allFit := true
	for _, report := range req.GetTopics() {
		if report.GetTopicId() == 0 {
			allFit = r.skippedTopics.put(report.GetName(), report, now, skippedTopicsMax) && allFit
		} else if t, _ := meta.Topic(report.GetTopicId()); t.GetMirror() != nil {
			key := topicKey{t.GetTopicId(), t.GetMirror().GetStartMs()}
			r.topics[key] = received[*multiraftv1.MirrorTopicReport]{report, now}
		}
	}
	for _, report := range req.GetGroups() {
		allFit = r.groups.put(report.GetGroup(), report, now, groupsMax) && allFit
	}
	for _, name := range req.GetExcludedTopics() {
		allFit = r.excludedTopics.put(name, name, now, skippedTopicsMax) && allFit
	}

	if !allFit {
		return reason.Errorf(reason.InvalidArgument,
			"the cluster keeps reports about at most %d skipped topics, as many excluded ones, and %d consumer groups",
			skippedTopicsMax, groupsMax)
	}
	return nil
}

// expire drops outdated reports, and starts the wait for each mirrored topic that has no report.
func (r *reportTable) expire(meta *metadata.State, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()

	topics := map[topicKey]received[*multiraftv1.MirrorTopicReport]{}
	isFollowing := false
	for t := range meta.Topics() {
		if t.GetMirror() == nil {
			continue
		}

		isFollowing = isFollowing || !metadata.IsPromoted(t)
		key := topicKey{t.GetTopicId(), t.GetMirror().GetStartMs()}
		latest, ok := r.topics[key]
		if !ok {
			latest.at = now
		}
		topics[key] = latest
	}

	r.topics = topics
	r.expireNamed(isFollowing, now)
}

// expireNamed drops the outdated reports about skipped topics and consumer groups. While a topic
// follows, only later reports outdate them, so that a forced promotion can list what it gives up after
// the copier has stopped. A report that calls a consumer group ready always expires.
func (r *reportTable) expireNamed(isFollowing bool, now time.Time) {
	asOf := now
	if isFollowing {
		asOf = r.lastReportAt
	}

	r.skippedTopics.expire(asOf)
	r.excludedTopics.expire(asOf)
	r.groups.expire(asOf)
	maps.DeleteFunc(r.groups, func(_ string, g received[*multiraftv1.MirrorGroupReport]) bool {
		return g.report.GetState() == multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_READY && g.isOutdated(now)
	})
}

// fill adds the reports to a response that already lists the mirrored topics.
func (r *reportTable) fill(resp *multiraftv1.ListMirrorsResponse, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()

	isFollowing := false
	for _, t := range resp.GetTopics() {
		isFollowing = isFollowing || !t.GetPromoted()
		if latest, ok := r.topics[topicKey{t.GetTopicId(), t.GetStartMs()}]; ok {
			t.Report = latest.report
			t.ReportAgeMs = now.Sub(latest.at).Milliseconds()
		}
	}

	r.expireNamed(isFollowing, now)
	resp.SkippedTopics = r.skippedTopics.sorted()
	resp.Groups = r.groups.sorted()
	resp.ExcludedTopics = r.excludedTopics.sorted()
}

// namedReports holds reports that expire after namedReportLifetime.
type namedReports[T any] map[string]received[T]

// put stores a report. It returns false if the name is new and there are countMax reports already.
func (m *namedReports[T]) put(name string, report T, now time.Time, countMax int) bool {
	if _, ok := (*m)[name]; !ok && len(*m) >= countMax {
		return false
	}

	if *m == nil {
		*m = namedReports[T]{}
	}
	(*m)[name] = received[T]{report, now}
	return true
}

func (m *namedReports[T]) expire(now time.Time) {
	maps.DeleteFunc(*m, func(_ string, r received[T]) bool { return r.isOutdated(now) })
}

func (m *namedReports[T]) sorted() (reports []T) {
	for _, name := range slices.Sorted(maps.Keys(*m)) {
		reports = append(reports, (*m)[name].report)
	}
	return reports
}
