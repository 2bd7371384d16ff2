package coordinator

const (
	// allowanceDivisor sets a user's allowance, as a fraction of a memory limit's reserve.
	allowanceDivisor = 8
	// demandHalfLifeMillis is how long it takes until half of a user's demand no longer counts.
	demandHalfLifeMillis = 60 * 60 * 1000
	demandUsersMax       = 1024
)

// userDemand holds the memory that each user has recently asked for in new consumer groups, whether or not
// it was granted. It decides which user is refused first. Only the leader has it, so an election resets it.
type userDemand struct {
	bytesByUser    map[string]int64
	halvedAtMillis int64
}

// add counts a request, and returns the user's total. ok is false if the user is anonymous or not tracked.
func (d *userDemand) add(user string, bytes, nowMillis int64) (total int64, ok bool) {
	if halvings := (nowMillis - d.halvedAtMillis) / demandHalfLifeMillis; halvings > 0 {
		d.halvedAtMillis = nowMillis
		for name := range d.bytesByUser { // users are independent, so order does not matter
			if d.bytesByUser[name] >>= halvings; d.bytesByUser[name] == 0 {
				delete(d.bytesByUser, name)
			}
		}
	}

	if _, isKnown := d.bytesByUser[user]; user == "" || !isKnown && len(d.bytesByUser) >= demandUsersMax {
		return 0, false
	}
	if d.bytesByUser == nil {
		d.bytesByUser = map[string]int64{}
	}
	d.bytesByUser[user] += bytes
	return d.bytesByUser[user], true
}

// claimant is the consumer group and the user that ask for memory.
type claimant struct {
	group, user     string
	isExistingGroup bool
}

// admit reports whether addedBytes may be added to usedBytes. Once the limit is reached, a user who has
// asked for little can still create groups, in the first half of the reserve.
func (l *memoryLimit) admit(c claimant, usedBytes, addedBytes, nowMillis int64) bool {
	if l.bytesMax == 0 || c.isExistingGroup {
		return l.allows(usedBytes+addedBytes, c.isExistingGroup)
	}

	demand, ok := l.demand.add(c.user, addedBytes, nowMillis)
	isModest := ok && demand <= l.reserveBytes()/allowanceDivisor
	return l.allows(usedBytes+addedBytes, false) || isModest && usedBytes+addedBytes <= l.bytesMax+l.reserveBytes()/2
}
