package decoding

import (
	"iter"
	"slices"

	"github.com/multiraftd/multiraftd/internal/jsonshape"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// VersionShapes returns the shapes of a subject's versions, newest first, or none if the subject does not exist.
// list returns the version numbers in ascending order.
func VersionShapes(
	list func() ([]int, error), parse func(number int) (schema.Parsed, error), recordNames []string,
) iter.Seq2[*jsonshape.Shape, error] {
	return func(yield func(*jsonshape.Shape, error) bool) {
		numbers, err := list()
		if err != nil && !registry.IsNotFound(err) {
			yield(nil, err)
			return
		}

		for _, number := range slices.Backward(numbers) {
			parsed, err := parse(number)
			if err != nil {
				yield(nil, err)
				return
			}
			if !yield(parsed.(schema.Typed).Shape(recordNames), nil) {
				return
			}
		}
	}
}
