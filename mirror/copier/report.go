package copier

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	reportsPerRequest = 250
	// problemsPerTopicMax is a limit of MirrorService.ReportMirrors.
	problemsPerTopicMax = 5
	// catchUpPeriod is the shortest period over which the time remaining is estimated, once the
	// copier has run for that long.
	catchUpPeriod = time.Minute
)

// reporter sends the copier's state to the metadata leader, and logs changes.
type reporter struct {
	local   *client.Client
	logger  *slog.Logger
	results chan roundResult

	estimators     map[uint64]catchUpEstimator // by topic ID
	totalEstimator catchUpEstimator
	loggedProblems map[string]bool
	hasProblems    bool
	loggedState    string
}

func newReporter(local *client.Client, logger *slog.Logger) *reporter {
	return &reporter{local: local, logger: logger, results: make(chan roundResult, 1)}
}

// publish passes the result of a round to the reporter. Only one goroutine may call it.
func (r *reporter) publish(result roundResult) {
	select {
	case <-r.results:
	default:
	}
	r.results <- result
}

// run reports after each round, and also while a round is slow.
func (r *reporter) run(ctx context.Context) {
	var result roundResult
	for {
		select {
		case <-ctx.Done():
			return
		case result = <-r.results:
		case <-time.After(RoundInterval + 2*checkpointWait):
			result.groups = nil // an outdated report could call a consumer group ready
		}

		if result.finishedAt.IsZero() || ctx.Err() != nil {
			continue
		}

		topics := r.buildTopicReports(&result)
		if err := r.send(ctx, topics, &result); err != nil && ctx.Err() == nil {
			r.logger.Warn("cannot report to the cluster", "error", err)
		}
		r.logProblems(topics, &result)
		r.logProgress(topics, result.topics)
	}
}

func (r *reporter) buildTopicReports(result *roundResult) (reports []*multiraftv1.MirrorTopicReport) {
	estimators := map[uint64]catchUpEstimator{}
	for _, id := range slices.Sorted(maps.Keys(result.topics)) {
		report := buildTopicReport(result.topics[id], result)
		estimator := r.estimators[id]
		if remaining, ok := estimator.estimate(report.GetLag()); ok {
			report.RemainingMs = new(remaining.Milliseconds())
		}

		estimators[id] = estimator
		reports = append(reports, report)
	}
	r.estimators = estimators

	for name, f := range result.skipped {
		if f.isDue() {
			problem := reportedReason(f.toRisk(fmt.Sprintf("source topic %s is not mirrored", name), name))
			reports = append(reports, &multiraftv1.MirrorTopicReport{
				Name:     clusters.ReportText(name),
				Problems: []*multiraftv1.HealthReason{problem},
			})
		}
	}
	return reports
}

func (r *reporter) send(ctx context.Context, topics []*multiraftv1.MirrorTopicReport, result *roundResult) error {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	for chunk := range slices.Chunk(topics, reportsPerRequest) {
		if err := r.local.Mirrors().Report(ctx, &multiraftv1.ReportMirrorsRequest{Topics: chunk}); err != nil {
			return err
		}
	}
	for chunk := range slices.Chunk(result.groups, reportsPerRequest) {
		if err := r.local.Mirrors().Report(ctx, &multiraftv1.ReportMirrorsRequest{Groups: chunk}); err != nil {
			return err
		}
	}
	for chunk := range slices.Chunk(result.excluded, reportsPerRequest) {
		if err := r.local.Mirrors().Report(ctx, &multiraftv1.ReportMirrorsRequest{ExcludedTopics: chunk}); err != nil {
			return err
		}
	}
	return nil
}

// logProblems logs each problem once, when it appears.
func (r *reporter) logProblems(topics []*multiraftv1.MirrorTopicReport, result *roundResult) {
	current := map[string]bool{}
	warn := func(message string, args ...any) {
		if !r.loggedProblems[message] && !current[message] {
			r.logger.Warn(message, args...)
		}
		current[message] = true
	}

	if result.failure.err != nil {
		warn("cannot update topics and offsets; retrying", "error", result.failure.err)
	}
	for _, t := range topics {
		for _, p := range t.GetProblems() {
			warn(p.GetWhat(), "why", p.GetWhy(), "try", p.GetTry())
		}
		for _, risk := range t.GetRisks() {
			if p := risk.GetReason(); risk.GetNeedsOperator() {
				warn(p.GetWhat(), "why", p.GetWhy(), "try", p.GetTry())
			}
		}
	}
	for _, t := range result.topics {
		for _, risk := range safety.Assess(t.MirroredTopic, nil) {
			if risk.Fault != nil {
				warn(risk.What, "why", risk.Why, "try", risk.Try)
			}
		}
	}
	for _, g := range result.groups {
		if g.GetError() != "" {
			warn(fmt.Sprintf("cannot copy the offsets of consumer group %q", g.GetGroup()), "error", g.GetError())
		}
	}

	r.hasProblems = len(current) > 0
	if len(result.excluded) > 0 {
		warn("source topics are excluded: " + clusters.SummarizeNames(result.excluded))
	}
	r.loggedProblems = current
}

// logProgress logs after every report while the copy is catching up, and once when its state
// changes.
func (r *reporter) logProgress(reports []*multiraftv1.MirrorTopicReport, topics topicSet) {
	var lag, lagMillis, total int64
	following := 0
	isUnknown := false
	for _, report := range reports {
		if t := topics[report.GetTopicId()]; t != nil && !t.GetPromoted() {
			following++
			isUnknown = isUnknown || report.GetLagUnknown()
			lag += report.GetLag()
			lagMillis = max(lagMillis, report.GetLagMs())
			total += report.GetSourceOffsets()
		}
	}

	remaining, isShrinking := r.totalEstimator.estimate(lag)
	isCatchingUp := lag > 0 && (lagMillis >= checkpointWait.Milliseconds() || r.loggedState == "")
	state := "caught up with the source"
	args := []any{"topics", following}

	switch {
	case len(topics) == 0:
		state = "no topic is mirrored; waiting for source topics that match --topic"
	case following == 0:
		state = "all topics are promoted; watching the source for late writes and commits"
	case isCatchingUp:
		state = "copying"
		args = append(args, "copied", FormatCopiedShare(lag, total), "lag", lag)
		if isShrinking {
			args = append(args, "remaining", remaining.Round(time.Second))
		}
	case r.hasProblems:
		state = "running with errors; see mrctl mirror status"
	case isUnknown:
		state = "waiting for the source's end offsets"
	}

	if state != r.loggedState || isCatchingUp && isShrinking {
		r.logger.Info(state, args...)
	}
	r.loggedState = state
}

// FormatCopiedShare returns the percentage of the source's offsets that have been copied, rounded
// down.
func FormatCopiedShare(lag, sourceOffsets int64) string {
	if lag <= 0 {
		return "100%"
	}
	return fmt.Sprintf("%d%%", min(99, int(100*float64(max(0, sourceOffsets-lag))/float64(max(sourceOffsets, lag)))))
}

// catchUpEstimator estimates when a lag will reach 0, from its recent decrease.
type catchUpEstimator struct{ older, newer lagSample }

type lagSample struct {
	at  time.Time
	lag int64
}

func (e *catchUpEstimator) estimate(lag int64) (remaining time.Duration, ok bool) {
	now := lagSample{time.Now(), lag}
	if lag >= e.newer.lag || lag == 0 {
		*e = catchUpEstimator{now, now}
		return 0, false
	}
	if time.Since(e.newer.at) >= catchUpPeriod {
		*e = catchUpEstimator{e.newer, now}
	}

	nanos := float64(time.Since(e.older.at)) * float64(lag) / float64(e.older.lag-lag)
	return time.Duration(nanos), nanos < math.MaxInt64
}
