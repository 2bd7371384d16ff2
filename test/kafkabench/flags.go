package kafkabench

import (
	"fmt"
	"slices"
	"strings"
)

// CheckChoices returns an error if a value of a flag is not among the choices.
func CheckChoices(flagName string, values []string, choices ...string) error {
	for _, v := range values {
		if !slices.Contains(choices, v) {
			return fmt.Errorf("%s: unknown value %q; choose from %s", flagName, v, strings.Join(choices, ", "))
		}
	}
	return nil
}
