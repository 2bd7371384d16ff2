package metadata

import (
	"cmp"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/internal/accessspec"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// NewClientQuota returns the stored form of an entity's limits.
func NewClientQuota(e accessspec.Entity, l accessspec.Limits) *metav1.ClientQuota {
	user, clientID := e.Names()
	return &metav1.ClientQuota{
		User:                   user,
		ClientId:               clientID,
		ProducerByteRate:       l[accessspec.ProducerByteRate],
		ConsumerByteRate:       l[accessspec.ConsumerByteRate],
		RequestPercentage:      l[accessspec.RequestPercentage],
		ControllerMutationRate: l[accessspec.ControllerMutationRate],
	}
}

// EntityOfQuota returns the entity to which q applies.
func EntityOfQuota(q *metav1.ClientQuota) accessspec.Entity {
	return accessspec.NewEntity(q.User, q.ClientId)
}

// LimitsOfQuota returns the limits of q, which may be nil.
func LimitsOfQuota(q *metav1.ClientQuota) accessspec.Limits {
	return accessspec.Limits{
		accessspec.ProducerByteRate:       q.GetProducerByteRate(),
		accessspec.ConsumerByteRate:       q.GetConsumerByteRate(),
		accessspec.RequestPercentage:      q.GetRequestPercentage(),
		accessspec.ControllerMutationRate: q.GetControllerMutationRate(),
	}
}

// ClientQuota returns the stored quota of an entity, or nil. It lacks the byte rates of a user.
func (a *Access) ClientQuota(e accessspec.Entity) *metav1.ClientQuota { return a.clientQuotas[e] }

// ClientQuotas returns all stored quotas, sorted by entity. They lack the byte rates of users.
func (a *Access) ClientQuotas() (all []*metav1.ClientQuota) {
	for _, e := range slices.SortedFunc(maps.Keys(a.clientQuotas), accessspec.CompareEntities) {
		all = append(all, a.clientQuotas[e])
	}
	return all
}

// EffectiveQuota returns the limit k of a client, and the entity that sets it. The limit is 0 if no
// entity does. spellings are the user names that stand for the client's certificate. At each level of
// precedence, their quota comes before the user's.
func (a *Access) EffectiveQuota(
	user, clientID string, k accessspec.Key, spellings ...string,
) (limit float64, from accessspec.Entity) {
	for _, e := range accessspec.Candidates(user, clientID) {
		for _, spelling := range spellings {
			from = e
			from.User = spelling
			if limit = a.QuotaLimit(from, k); limit != 0 && e.User != "" {
				return limit, from
			}
		}

		if limit = a.QuotaLimit(e, k); limit != 0 {
			return limit, e
		}
	}
	return 0, accessspec.Entity{}
}

// QuotaLimit returns the limit k of exactly the entity e, or 0 if it is not set.
func (a *Access) QuotaLimit(e accessspec.Entity, k accessspec.Key) float64 {
	if e.IsInUserRecord(k) {
		return a.userByteRate(e.User, k)
	}
	return LimitsOfQuota(a.clientQuotas[e])[k]
}

func (a *Access) userByteRate(name string, k accessspec.Key) float64 {
	q := a.settings.GetQuota()
	if name != "" {
		u, _ := a.User(name)
		q = u.GetQuota()
	}

	rate, usesDefault := q.GetAppendBytes(), q.GetAppendsAsAll()
	if k == accessspec.ConsumerByteRate {
		rate, usesDefault = q.GetReadBytes(), q.GetReadsAsAll()
	}
	if name == "" || q == nil {
		return float64(rate)
	}
	return accessspec.UserByteRate(rate, usesDefault)
}

// ValidateQuotaEntity returns an error unless a cluster at version v can store a quota for e.
func ValidateQuotaEntity(e accessspec.Entity, v raftcore.Version) error {
	if err := e.Validate(); err != nil {
		return invalidFieldErrorf("quota", "%v", err)
	}
	if e.User == "" {
		return nil
	}
	return cmp.Or(ValidatePrincipalName(e.User), CheckPrincipalSupported(PrincipalOf(e.User), v))
}

func validateClientQuota(q *metav1.ClientQuota, v raftcore.Version) error {
	if !v.Has(raftcore.FeatureClientQuotas) {
		return invalidFieldErrorf("quota", "cluster version %d supports only the byte rates of users; "+
			"upgrade all nodes, then run mrctl cluster finalize", v)
	}

	e, limits := EntityOfQuota(q), LimitsOfQuota(q)
	for k := range accessspec.QuotaKeyCount {
		if limits[k] == 0 {
			continue
		}
		if e.IsInUserRecord(k) {
			return invalidFieldErrorf("quota", "%s of a user belongs in the user's record", k)
		}
		if err := k.Validate(limits[k]); err != nil {
			return invalidFieldErrorf("quota", "%v", err)
		}
	}
	return ValidateQuotaEntity(e, v)
}

func (a *Access) validateClientQuotas(changes []*metav1.ClientQuota, v raftcore.Version) error {
	count := len(a.clientQuotas)
	for _, q := range changes {
		if err := validateClientQuota(q, v); err != nil {
			return err
		}
		if a.clientQuotas[EntityOfQuota(q)] == nil && LimitsOfQuota(q) != (accessspec.Limits{}) {
			count++
		}
	}

	if count > ClientQuotasMax {
		return &LimitError{"client quotas", ClientQuotasMax}
	}
	return nil
}

func (m *accessCommandHandler) putClientQuotas(a *Access, changes []*metav1.ClientQuota, b *store.Batch) {
	if len(changes) == 0 {
		return
	}

	next := make(map[accessspec.Entity]*metav1.ClientQuota, len(a.clientQuotas)+1)
	maps.Copy(next, a.clientQuotas)
	a.clientQuotas = next

	for _, q := range changes {
		e := EntityOfQuota(q)
		if old := next[e]; old != nil {
			b.Delete(m.storeKeyForIDs(clientQuotaKeySpace, old.GetQuotaId()))
			delete(next, e)
		}
		if LimitsOfQuota(q) != (accessspec.Limits{}) {
			q.QuotaId = a.allocateUserOrACLID()
			next[e] = q
			putProtoMessage(b, m.storeKeyForIDs(clientQuotaKeySpace, q.GetQuotaId()), q)
		}
	}
}

func (m *stateLoader) loadClientQuota(ids []uint64, value []byte) error {
	q := new(metav1.ClientQuota)
	if err := decodeStoredMessage(value, q); err != nil {
		return err
	}

	a, e, id := m.state.accessControl, EntityOfQuota(q), q.GetQuotaId()
	err := validateClientQuota(q, raftcore.LatestSupportedVersion)
	if err != nil || a.clientQuotas[e] != nil || !slices.Equal(ids, []uint64{id}) || id == 0 ||
		id >= a.settings.GetNextId() {
		return corruptRecordError("quota", id, ids, err)
	}

	if a.clientQuotas == nil {
		a.clientQuotas = map[accessspec.Entity]*metav1.ClientQuota{}
	}
	a.clientQuotas[e] = q
	return nil
}
