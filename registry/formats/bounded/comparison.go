package bounded

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/multiraftd/multiraftd/registry/schema"
)

const (
	// RootPath is the path of an incompatibility that concerns the whole schema.
	RootPath = "(root)"
	// SkipCheckFix is the fix for schemas that cannot be compared.
	SkipCheckFix = "use a new subject, or set the compatibility level to NONE for this change"

	// These limits bound the time and the memory that a comparison of two schemas takes.
	stepsMax        = 2_000_000
	stepsPerVisit   = 8 // a visit also takes memory
	bytesPerStep    = 32
	visitDepthMax   = 1000
	findingsMax     = 50
	messageBytesMax = 600
)

type visitResult int

const (
	unvisited  visitResult = iota
	compatible             // or still in progress
	failedInTrial
	failedAndReported
)

// Comparison tracks one walk over the type graphs of a reader and a writer. It ends cycles, limits
// the work and collects the incompatibilities.
type Comparison struct {
	schema.CompareOptions

	results       map[[2]any]visitResult
	assumed       [][2]any // the pairs that are marked compatible, oldest first
	path          []string
	found         []schema.Incompatibility
	failures      int
	steps         int
	isTrial       bool
	exceededLimit string
}

// NewComparison starts a comparison.
func NewComparison(options schema.CompareOptions) *Comparison {
	return &Comparison{CompareOptions: options, results: map[[2]any]visitResult{}}
}

// Spend counts steps, and reports whether the comparison may continue.
func (c *Comparison) Spend(steps int) bool {
	c.steps += steps
	if c.steps > stepsMax && c.exceededLimit == "" {
		c.exceededLimit = fmt.Sprintf("%d steps", stepsMax)
	}

	return c.exceededLimit == ""
}

// SpendOn is Spend for hashing or comparing a text.
func (c *Comparison) SpendOn(text string) bool { return c.Spend(1 + len(text)/bytesPerStep) }

// Visit calls compare, unless the result for the two types is known. The label extends the path.
func (c *Comparison) Visit(label string, reader, writer any, compare func()) {
	if len(c.path) >= visitDepthMax {
		c.exceededLimit = fmt.Sprintf("%d nested types", visitDepthMax)
	}

	pair := [2]any{reader, writer}
	result := c.results[pair]
	if !c.Spend(stepsPerVisit) || result == compatible {
		return
	}
	if result == failedAndReported || result == failedInTrial && c.isTrial {
		c.failures++
		return
	}

	failures, assumed := c.failures, len(c.assumed)
	c.results[pair] = compatible
	c.assumed = append(c.assumed, pair)

	c.path = append(c.path, label)
	compare()
	c.path = c.path[:len(c.path)-1]
	if c.failures == failures {
		return
	}

	// The pairs below this one may have passed only because this one was assumed to be compatible.
	for _, dependent := range c.assumed[assumed:] {
		delete(c.results, dependent)
	}
	c.assumed = c.assumed[:assumed]

	c.results[pair] = failedAndReported
	if c.isTrial {
		c.results[pair] = failedInTrial
	}
}

// Try reports whether compare passes, and discards its incompatibilities.
func (c *Comparison) Try(compare func()) bool {
	failures, wasTrial := c.failures, c.isTrial
	c.isTrial = true
	compare()

	passed := c.failures == failures
	c.failures, c.isTrial = failures, wasTrial
	return passed
}

// Message describes a change. In both texts, {old} and {new} stand for the values given to Report.
type Message struct{ Reason, Fix string }

// Rule describes a violation for each direction. Forward defaults to Backward.
type Rule struct{ Backward, Forward Message }

// Report records a violation at the current path plus label, with the value in each schema.
func (c *Comparison) Report(label string, rule Rule, readerValue, writerValue string) {
	c.failures++
	if c.isTrial || len(c.found) >= findingsMax || c.exceededLimit != "" {
		return
	}

	message, oldValue, newValue := rule.Backward, writerValue, readerValue
	if !c.ReaderIsNew {
		message, oldValue, newValue = cmp.Or(rule.Forward, rule.Backward), readerValue, writerValue
	}

	var labels []string
	for _, part := range append(c.path, label) {
		if part != "" {
			labels = append(labels, Shorten(part, messageBytesMax))
		}
	}

	path := strings.ReplaceAll(strings.Join(labels, "."), ".[", "[")
	values := strings.NewReplacer(
		"{old}", Shorten(oldValue, messageBytesMax), "{new}", Shorten(newValue, messageBytesMax))
	c.found = append(c.found, schema.Incompatibility{
		Path:   cmp.Or(Shorten(path, messageBytesMax), RootPath),
		Reason: values.Replace(message.Reason),
		Fix:    values.Replace(message.Fix),
	})
}

// Result returns the incompatibilities. An exceeded limit counts as one.
func (c *Comparison) Result() []schema.Incompatibility {
	if c.exceededLimit == "" {
		return c.found
	}

	return append(c.found, schema.Incompatibility{
		Path:   RootPath,
		Reason: "the comparison exceeds the limit of " + c.exceededLimit,
		Fix:    SkipCheckFix,
	})
}
