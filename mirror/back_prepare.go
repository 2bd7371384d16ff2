package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/settings"
)

// prepare adds the missing partitions at the source. It also keeps both clusters from changing the
// records after the cut, because a repeated call finds its position by comparing them.
func (r *rollback) prepare(ctx context.Context, t *backTopic) error {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	if t.GetPromoted() && t.partitions[len(t.partitions)-1].isNew {
		resp, err := kadm.NewClient(r.Source.Client).UpdatePartitions(ctx, len(t.partitions), t.GetName())
		if err = cmp.Or(err, resp.Error()); err != nil {
			return fmt.Errorf("add partitions at the source: %w", err)
		}
	}

	if !slices.ContainsFunc(t.partitions, func(p *backPartition) bool { return p.start() < p.end() }) {
		return nil
	}
	if err := r.overrideSourceSettings(ctx, t); err != nil {
		return err
	}
	return r.pauseLocalCleanup(ctx, t)
}

// recordReturn makes a later promotion distrust the offsets that were committed here.
func (r *rollback) recordReturn(ctx context.Context) error {
	req := &multiraftv1.PromoteMirrorsRequest{Returned: true}
	for _, t := range r.topics {
		if t.GetPromotedMs() > 0 { // a promotion before cluster version 10 stored no time
			req.Cuts = append(req.Cuts, &multiraftv1.MirrorCut{TopicId: t.GetTopicId()})
		}
	}
	if len(req.Cuts) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	err := r.Local.Mirrors().Promote(ctx, req)
	if errors.Is(err, client.NotAllowed) {
		r.result.addNote("topics", "the return is not recorded here: "+err.Error(),
			"resync each topic before a second attempt")
		return nil
	}
	return err
}

func (r *rollback) overrideSourceSettings(ctx context.Context, t *backTopic) error {
	described, err := r.Source.DescribeSettings(ctx, t.GetName())
	if err != nil {
		return err
	}

	current := map[string]string{}
	for _, s := range described {
		if s.Value != nil {
			current[s.Name] = *s.Value
		}
	}

	t.batchBytesMax, err = strconv.Atoi(cmp.Or(current[topicsetting.MaxMessageBytes], "1000000"))
	if err != nil {
		return fmt.Errorf("read %s at the source: %w", topicsetting.MaxMessageBytes, err)
	}

	// After an earlier call, only the topic in this cluster still has the original values.
	original := map[string]string{}
	for _, s := range t.described.GetSettings() {
		original[s.GetName()] = s.GetValue()
	}

	var changes []kadm.AlterConfig
	var undo []string
	wanted := sourceOverrides(current[topicsetting.CleanupPolicy])
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		value := wanted[name]
		if current[name] != "" && current[name] != value {
			original[name] = current[name]
			changes = append(changes, kadm.AlterConfig{Name: name, Value: &value})
		}
		if current[name] != "" && cmp.Or(original[name], value) != value {
			undo = append(undo, name+"="+original[name])
		}
	}

	if len(undo) > 0 {
		r.result.addNote("topic "+t.GetName(), "compaction or timestamp settings stay suspended at the source",
			"after the last mrctl mirror back, run "+usertext.Command(
				"kafka-configs.sh --bootstrap-server HOST:PORT --alter --topic %s --add-config %s",
				t.GetName(), strings.Join(undo, ",")))
	}
	if len(changes) == 0 {
		return nil
	}

	responses, err := kadm.NewClient(r.Source.Client).AlterTopicConfigs(ctx, changes, t.GetName())
	for _, resp := range responses {
		err = cmp.Or(err, resp.Err)
	}
	if err != nil {
		return fmt.Errorf("change the settings at the source: %w", err)
	}
	return nil
}

// sourceOverrides returns the settings with which the source keeps old records as they are sent.
func sourceOverrides(cleanupPolicy string) map[string]string {
	unlimited := strconv.FormatInt(math.MaxInt64, 10)
	overrides := map[string]string{
		"message.timestamp.type":              "CreateTime",
		"message.timestamp.before.max.ms":     unlimited,
		"message.timestamp.difference.max.ms": unlimited,
	}

	if slices.Contains(settings.SplitList(cleanupPolicy), "compact") {
		overrides[topicsetting.MinCompactionLagMs] = unlimited
		overrides[topicsetting.MaxCompactionLagMs] = unlimited
	}
	return overrides
}

func (r *rollback) pauseLocalCleanup(ctx context.Context, t *backTopic) error {
	r.result.addNote("topic "+t.GetName(), "retention and compaction stay off in this cluster",
		"delete the topic here when you no longer need it, or turn them on with mrctl topic alter")

	if t.described.GetRetentionMs() > 0 || t.described.GetRetentionBytes() > 0 {
		unlimited := map[string]string{topicsetting.RetentionMs: "-1", topicsetting.RetentionBytes: "-1"}
		if _, err := r.Local.AlterTopicWith(ctx, t.GetName(), client.TopicChange{Settings: unlimited}); err != nil {
			return err
		}
	}

	if t.described.GetCompacting() {
		return r.Local.SetCompaction(ctx, t.GetName(), false)
	}
	return nil
}
