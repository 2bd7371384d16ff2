package flagvalue

import (
	"testing"

	"github.com/multiraftd/multiraftd/internal/accessspec"
)

func FuzzParseQuotaLimit(f *testing.F) {
	for i, text := range []string{"10MB/s", " 1.5 MiB ", "12.5 %", "0.1/s", "Unlimited", "1e3", "NaN", "-1", "0"} {
		f.Add(uint8(i), text)
	}

	f.Fuzz(func(t *testing.T, key uint8, text string) {
		k := accessspec.Key(key) % accessspec.QuotaKeyCount
		limit, err := ParseQuotaLimit(k, text)
		if err != nil {
			return
		}

		formatted := k.FormatLimit(limit)
		if again, err := ParseQuotaLimit(k, formatted); err != nil || again != min(limit, accessspec.Unlimited) {
			t.Errorf("ParseQuotaLimit(%s, %q) = %v, %v, want %v", k, formatted, again, err, limit)
		}
	})
}
