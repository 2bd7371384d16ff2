package kafka

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestTransactionsBeforeUpgradeFailWithoutRetries(t *testing.T) {
	t.Parallel()
	for library, want := range map[clientLibrary]*kerr.Error{ // order does not matter
		javaLibrary:       kerr.InvalidRequest,
		librdkafkaLibrary: kerr.TransactionalIDAuthorizationFailed,
	} {
		got, message := unsupportedCoordinatorError(coordinatorTypeTransaction, library)
		if got != want || !strings.Contains(message, "mrctl cluster finalize") {
			t.Errorf("unsupportedCoordinatorError(library %d) = %v, %q, want %v and a remedy",
				library, got, message, want)
		}
	}
}
