package backup

import (
	"context"
	"slices"

	"github.com/multiraftd/multiraftd/internal/accessspec"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// ClientQuota holds the limits of a user, a client ID or both. An empty name stands for the default, and
// a nil name is not part of the quota.
type ClientQuota struct {
	User     *string            `json:"user,omitempty"`
	ClientID *string            `json:"client_id,omitempty"`
	Limits   map[string]float64 `json:"limits"` // by Kafka's names, such as request_percentage
}

func clientQuotasFromProto(quotas []*multiraftv1.ClientQuota) (all []ClientQuota) {
	for _, q := range quotas {
		all = append(all, ClientQuota{q.User, q.ClientId, q.GetLimits()})
	}
	return all
}

func (a *Access) clientQuotasMissingFrom(other *Access) []ClientQuota {
	exists := map[accessspec.Entity]bool{}
	for _, q := range other.ClientQuotas {
		exists[accessspec.NewEntity(q.User, q.ClientID)] = true
	}

	return slices.DeleteFunc(slices.Clone(a.ClientQuotas), func(q ClientQuota) bool {
		return exists[accessspec.NewEntity(q.User, q.ClientID)]
	})
}

// addMissingQuotas restores the default quota if the cluster has none, and likewise each client quota.
func (r *restoreRun) addMissingQuotas(ctx context.Context, source, target *Access) error {
	if source.Quota != nil && target.Quota == nil {
		callCtx, cancel := withTimeout(ctx, r.options.Timeout)
		defer cancel()

		if err := r.client.SetQuota(callCtx, "", source.Quota.toProto()); err != nil {
			return err
		}
	}

	for _, q := range source.clientQuotasMissingFrom(target) {
		callCtx, cancel := withTimeout(ctx, r.options.Timeout)
		err := r.client.AlterQuota(callCtx,
			&multiraftv1.ClientQuota{User: q.User, ClientId: q.ClientID, Limits: q.Limits})
		cancel()
		if err != nil {
			return err
		}
		r.progress.progressEventCount.Add(1)
	}
	return nil
}
