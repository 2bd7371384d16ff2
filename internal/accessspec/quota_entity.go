package accessspec

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/multiraftd/multiraftd/internal/usertext"
)

// ClientIDBytesMax is the longest client ID that can have a quota of its own.
const ClientIDBytesMax = 255

// Entity selects the clients to which a quota applies. An empty name stands for the default, which
// applies to each user or client ID separately.
type Entity struct {
	HasUser, HasClientID bool
	User, ClientID       string
}

// NewEntity returns the entity with the given names. A nil name is not part of the entity.
func NewEntity(user, clientID *string) (e Entity) {
	if user != nil {
		e.HasUser, e.User = true, *user
	}
	if clientID != nil {
		e.HasClientID, e.ClientID = true, *clientID
	}
	return e
}

// Names is the inverse of NewEntity.
func (e Entity) Names() (user, clientID *string) {
	if e.HasUser {
		user = &e.User
	}
	if e.HasClientID {
		clientID = &e.ClientID
	}
	return user, clientID
}

// Candidates returns the entities that can apply to a client, in Kafka's order of precedence.
func Candidates(user, clientID string) [8]Entity {
	return [...]Entity{
		{true, true, user, clientID}, {true, true, user, ""}, {true, false, user, ""},
		{true, true, "", clientID}, {true, true, "", ""}, {true, false, "", ""},
		{false, true, "", clientID}, {false, true, "", ""},
	}
}

// IsInUserRecord reports whether the limit is stored as part of the user.
func (e Entity) IsInUserRecord(k Key) bool { return !e.HasClientID && k.IsByteRate() }

// Validate checks the entity, except for the rules of user names.
func (e Entity) Validate() error {
	switch {
	case !e.HasUser && !e.HasClientID:
		return errors.New("a quota needs a user, a client ID or both")
	case len(e.ClientID) > ClientIDBytesMax:
		return fmt.Errorf("the client ID has %d bytes, but the limit for a quota is %d", len(e.ClientID),
			ClientIDBytesMax)
	case !utf8.ValidString(e.User) || !utf8.ValidString(e.ClientID):
		return errors.New("the user name and the client ID of a quota must be valid UTF-8")
	}
	return nil
}

// String describes the entity for messages, as in "user billing, default client ID".
func (e Entity) String() string {
	var parts []string
	add := func(isSet bool, kind, name string) {
		if isSet && name == "" {
			parts = append(parts, "default "+kind)
		} else if isSet {
			parts = append(parts, kind+" "+usertext.Word(name))
		}
	}

	add(e.HasUser, "user", e.User)
	add(e.HasClientID, "client ID", e.ClientID)
	return strings.Join(parts, ", ")
}

// CompareEntities orders entities by user and then by client ID. An absent name precedes the default.
func CompareEntities(a, b Entity) int {
	rank := func(isSet bool) int {
		if isSet {
			return 1
		}
		return 0
	}
	return cmp.Or(rank(a.HasUser)-rank(b.HasUser), strings.Compare(a.User, b.User),
		rank(a.HasClientID)-rank(b.HasClientID), strings.Compare(a.ClientID, b.ClientID))
}
