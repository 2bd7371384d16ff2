package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/internal/usertext"
)

const defaultReplicationFactor = "default.replication.factor"

// isTieringDefault reports whether the cluster copies a default into each new topic, even a restored one.
func isTieringDefault(name, _ string) bool {
	return name == topicsetting.RemoteStorageEnable || strings.HasPrefix(name, "log.local.retention.")
}

func (b *backupRun) readDefaults(ctx context.Context, m *Manifest) (err error) {
	ctx, cancel := withTimeout(ctx, b.options.Timeout)
	defer cancel()

	if m.Defaults, err = b.client.ClusterDefaults(ctx); err != nil {
		return fmt.Errorf("backup: %w", err)
	}
	return nil
}

// planDefaults selects the defaults that the cluster has not set. It refuses to set them in a cluster that has
// other topics, because a default such as offsets.retention.minutes can delete their state.
func (r *restoreRun) planDefaults(ctx context.Context, p *restorePlan) error {
	if r.options.NoDefaults || len(r.options.Topics) > 0 || len(r.manifest.Defaults) == 0 {
		return nil
	}

	ctx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	current, err := r.client.ClusterDefaults(ctx)
	if err != nil {
		return err
	}

	p.defaults = map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(r.manifest.Defaults)) {
		saved := r.manifest.Defaults[name]
		switch value, isSet := current[name]; {
		case value == saved:
		case isSet:
			r.noteKeptDefault(name, "this cluster has its own value")
		case name == defaultReplicationFactor && r.options.Replicas > 0:
			r.noteKeptDefault(name, "--replicas is given")
		case name == topicsetting.RemoteStorageEnable && p.status.GetRemoteStorage() == "":
			r.noteKeptDefault(name, "this cluster has no tiered storage")
		default:
			p.defaults[name] = saved
		}
	}

	if len(p.defaults) == 0 || !r.targetHasOtherTopics(p) {
		return nil
	}
	return &copyplan.Obstacle{
		Kind:    copyplan.Defaults,
		Problem: "the backup has cluster-wide defaults that would also apply to the other topics of this cluster",
		Remedy:  "set them first with mrctl cluster defaults " + formatDefaults(p.defaults),
	}
}

func (r *restoreRun) noteKeptDefault(name, why string) {
	r.options.Note(fmt.Sprintf("the default %s is not restored, because %s",
		formatDefaults(map[string]string{name: r.manifest.Defaults[name]}), why))
}

func formatDefaults(defaults map[string]string) string {
	var words []string
	for _, name := range slices.Sorted(maps.Keys(defaults)) {
		words = append(words, usertext.Word(name+"="+defaults[name]))
	}
	return strings.Join(words, " ")
}

// targetHasOtherTopics ignores the topics that the product itself creates.
func (r *restoreRun) targetHasOtherTopics(p *restorePlan) bool {
	others := maps.Clone(p.targetTopics)
	for _, t := range p.topics {
		delete(others, r.restoredTopicName(t))
	}
	return slices.ContainsFunc(slices.Collect(maps.Keys(others)), func(name string) bool {
		return name != "_schemas" && !strings.HasPrefix(name, "__")
	})
}

// setDefaults sets the planned defaults, except those that would tier the restored topics.
func (r *restoreRun) setDefaults(ctx context.Context, p *restorePlan) error {
	early := maps.Clone(p.defaults)
	maps.DeleteFunc(early, isTieringDefault)
	return r.alterDefaults(ctx, early)
}

// setTieringDefaults sets the rest, once the topics exist.
func (r *restoreRun) setTieringDefaults(ctx context.Context, p *restorePlan) error {
	late := maps.Clone(p.defaults)
	maps.DeleteFunc(late, func(name, value string) bool { return !isTieringDefault(name, value) })
	return r.alterDefaults(ctx, late)
}

func (r *restoreRun) alterDefaults(ctx context.Context, defaults map[string]string) error {
	if len(defaults) == 0 {
		return nil
	}

	ctx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	_, err := r.client.AlterClusterDefaults(ctx, defaults)
	if errors.Is(err, client.InvalidArgument) || errors.Is(err, client.NotEnoughNodes) ||
		errors.Is(err, client.NotAllowed) {
		return &copyplan.Obstacle{Kind: copyplan.Defaults, Problem: err.Error(), Cause: err}
	}
	if err == nil {
		r.options.Note("cluster-wide defaults restored: " + formatDefaults(defaults))
	}
	return err
}
