package accessspec

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// QuotaChange sets some limits of one entity. A value of 0 removes the limit.
type QuotaChange struct {
	Entity
	Values map[Key]float64
}

// ParseQuotaChange validates the quota of an AlterQuota request.
func ParseQuotaChange(q *multiraftv1.ClientQuota) (QuotaChange, error) {
	if q == nil {
		return QuotaChange{}, errors.New("the request has no quota")
	}

	c := QuotaChange{NewEntity(q.User, q.ClientId), map[Key]float64{}}
	for _, name := range slices.Sorted(maps.Keys(q.GetLimits())) {
		value := q.GetLimits()[name]
		k, err := ParseQuotaKey(name)
		if err == nil && value != 0 {
			err = k.Validate(value)
		}
		if err != nil {
			return QuotaChange{}, err
		}
		c.Values[k] = value
	}
	return c, c.Validate()
}

// ToAPI is the inverse of ParseQuotaChange.
func (c QuotaChange) ToAPI() *multiraftv1.ClientQuota {
	q := &multiraftv1.ClientQuota{Limits: map[string]float64{}}
	q.User, q.ClientId = c.Names()
	for k := range QuotaKeyCount {
		if value, ok := c.Values[k]; ok {
			q.Limits[k.String()] = value
		}
	}
	return q
}

// QuotaTable holds the limits of all entities that have any.
type QuotaTable map[Entity]Limits

// NewQuotaTable combines the byte rates of the users with the other quotas. It omits limits that only a
// later release knows.
func NewQuotaTable(users *multiraftv1.ListUsersResponse) QuotaTable {
	t := QuotaTable{}
	for _, q := range users.GetClientQuotas() {
		for k := range QuotaKeyCount {
			t.set(NewEntity(q.User, q.ClientId), k, q.GetLimits()[k.String()])
		}
	}

	t.set(Entity{HasUser: true}, ProducerByteRate, float64(users.GetQuota().GetAppendBytes()))
	t.set(Entity{HasUser: true}, ConsumerByteRate, float64(users.GetQuota().GetReadBytes()))
	for _, u := range users.GetUsers() {
		e, q := Entity{HasUser: true, User: u.GetName()}, u.GetQuota()
		if q != nil {
			t.set(e, ProducerByteRate, UserByteRate(q.GetAppendBytes(), q.GetAppendsAsAll()))
			t.set(e, ConsumerByteRate, UserByteRate(q.GetReadBytes(), q.GetReadsAsAll()))
		}
	}
	return t
}

// UserByteRate converts a byte rate from the form that a user's record has, in which 0 is unlimited.
func UserByteRate(bytesPerSecond uint64, usesDefault bool) float64 {
	if usesDefault {
		return 0
	}
	return cmp.Or(float64(bytesPerSecond), Unlimited)
}

func (t QuotaTable) set(e Entity, k Key, value float64) {
	if limits := t[e]; value != 0 {
		limits[k] = value
		t[e] = limits
	}
}

// Entities returns the entities in the order of CompareEntities.
func (t QuotaTable) Entities() []Entity { return slices.SortedFunc(maps.Keys(t), CompareEntities) }

// Resolve returns the limit that applies to a client, and the entity that sets it. The limit is 0
// if no entity does. lookUp returns the limit of one entity.
func Resolve(user, clientID string, lookUp func(Entity) float64) (limit float64, from Entity) {
	for _, e := range Candidates(user, clientID) {
		if limit := lookUp(e); limit != 0 {
			return limit, e
		}
	}
	return 0, Entity{}
}
