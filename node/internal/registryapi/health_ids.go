package registryapi

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/schema"
)

const shownIDsMax = 20

// ambiguityCache spreads the parsing of stored schemas over several health checks.
type ambiguityCache struct {
	mu          sync.Mutex
	isAmbiguous map[string]bool // by GUID
	// The findings are complete for this state.
	state *registry.State
	notes []*multiraftv1.HealthReason
}

// findAmbiguousIDs reports the IDs under which a consumer may decode a record with the wrong type.
func (s *Service) findAmbiguousIDs(ctx context.Context, state snapshot) (notes []*multiraftv1.HealthReason) {
	cache := &s.ambiguity
	cache.mu.Lock()
	defer cache.mu.Unlock()

	if cache.state == state.State {
		return cache.notes
	}

	parse, release := s.parsers.open(ctx)
	defer release()

	if ids := state.DuplicateIDs(parse); len(ids) > 0 {
		notes = append(notes, &multiraftv1.HealthReason{
			Kind: healthkind.SchemaIDsReused,
			What: fmt.Sprintf("the schema IDs %s belong to several schemas", formatIDs(ids)),
			Why: "another registry has assigned them twice, so a consumer that does not send its subject " +
				"may get the wrong schema",
			Try: "list the versions with GET /registry/schemas/ids/ID/versions. Register each schema again, which " +
				"gives it a new ID, restart its producers, and soft-delete the old version",
		})
	}

	ids, unchecked := s.checkNumberings(ctx, state, parse)
	if len(ids) > 0 {
		notes = append(notes, &multiraftv1.HealthReason{
			Kind: healthkind.SchemaIDsAmbiguous,
			What: fmt.Sprintf("the Protobuf schema IDs %s are ambiguous", formatIDs(ids)),
			Why: "they are from another registry or from before cluster version 10, and clients disagree on the " +
				"index of a nested message after a map, so a record of such a type may be read as another message",
			Try: "if records have such a type: stop all producers, " + registry.OrderAdvice + ", register the file, " +
				"soft-delete the old version, and start only producers that are built from the new file",
		})
	}
	if unchecked > 0 {
		return append(notes, &multiraftv1.HealthReason{
			Kind: healthkind.SchemaIDsUnchecked,
			What: fmt.Sprintf("%d Protobuf schemas have not been checked for ambiguous IDs yet", unchecked),
			Why:  "each health check parses only some of the stored schemas",
			Try:  "run mrctl cluster health again",
		})
	}

	if ctx.Err() == nil { // otherwise two spellings may have counted as two schemas
		cache.state, cache.notes = state.State, notes
	}
	return notes
}

func (s *Service) checkNumberings(ctx context.Context, state snapshot, parse schema.Parser) (ids []int, unchecked int) {
	known := s.ambiguity.isAmbiguous
	s.ambiguity.isAmbiguous = map[string]bool{}
	for v := range state.All(false) {
		if !v.MayBeAmbiguous() {
			continue
		}

		isAmbiguous, isKnown := known[v.GUID()]
		if !isKnown && ctx.Err() == nil {
			var err error
			isAmbiguous, err = state.IsAmbiguous(v, parse)
			isKnown = err == nil // the only error is the deadline
		}
		if !isKnown {
			unchecked++
			continue
		}

		s.ambiguity.isAmbiguous[v.GUID()] = isAmbiguous
		if isAmbiguous {
			ids = append(ids, v.ID)
		}
	}

	slices.Sort(ids)
	return slices.Compact(ids), unchecked
}

func formatIDs(ids []int) string {
	text := strings.ReplaceAll(strings.Trim(fmt.Sprint(ids[:min(len(ids), shownIDsMax)]), "[]"), " ", ", ")
	if more := len(ids) - shownIDsMax; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
