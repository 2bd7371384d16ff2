package apply

import (
	"strconv"

	"go.yaml.in/yaml/v3"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	"github.com/multiraftd/multiraftd/internal/accessspec"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// quotaSpec is a quota in the file.
type quotaSpec struct {
	entity accessspec.Entity
	limits accessspec.Limits
}

// readQuota reads a quota. An invalid value rejects the file, because the quota that it was meant for
// would otherwise be removed.
func (r *fileReader) readQuota(n *yaml.Node) (q quotaSpec) {
	keys := []string{"user", "eachUser", "clientId", "eachClient"}
	for k := range accessspec.QuotaKeyCount {
		keys = append(keys, k.String())
	}
	fields := r.mapping(n, "a quota", keys...)

	readName := func(key, eachKey string) (isSet bool, name string) {
		name, isEach := r.text(fields[key], key), r.boolean(fields[eachKey], eachKey)
		if fields[key] != nil && (name == "" || isEach) {
			r.failf(n, "%s must not be empty, and cannot be used together with %s", key, eachKey)
		}
		return isEach || name != "", name
	}
	q.entity.HasUser, q.entity.User = readName("user", "eachUser")
	q.entity.HasClientID, q.entity.ClientID = readName("clientId", "eachClient")
	if err := metadata.ValidateQuotaEntity(q.entity, raftcore.LatestSupportedVersion); err != nil {
		r.failf(n, "%v", err)
	}

	item := kindQuota + "/" + q.entity.String()
	if line, ok := r.lineByItem[item]; ok {
		r.failf(n, "the quota of %s is already listed on line %d", q.entity, line)
	}
	r.lineByItem[item] = n.Line

	for k := range accessspec.QuotaKeyCount {
		field := fields[k.String()]
		if isAbsent(field) {
			continue
		}

		var err error
		if q.limits[k], err = flagvalue.ParseQuotaLimit(k, r.value(field, k.String())); err != nil {
			r.failf(field, "invalid %s: %v", k, err)
		}
	}
	return q
}

// values returns the limits in the form that the record has.
func (q quotaSpec) values() map[string]string {
	values := map[string]string{}
	for name, limit := range q.limits.ByName() { // names are independent, so order does not matter
		values[name] = strconv.FormatFloat(limit, 'g', -1, 64)
	}
	return values
}
