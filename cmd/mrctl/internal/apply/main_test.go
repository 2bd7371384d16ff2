package apply

import (
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func mustParse(t *testing.T, text string) *File {
	t.Helper()
	file, err := parseFile([]byte(text))
	if err != nil {
		t.Fatalf("parseFile(%q) = %v, want no error", text, err)
	}
	return file
}
