package history

import "testing"

// checkLinearizable runs the Porcupine linearizability checker. It fails the test if the search
// reached its step limit in any part of the history.
func checkLinearizable(t *testing.T, h *History) error {
	t.Helper()
	stats, err := CheckWithPorcupine(h, PorcupineLimits{})
	if stats.UndecidedWindows > 0 {
		t.Errorf("CheckWithPorcupine left %d of %d windows undecided after %d steps, want 0",
			stats.UndecidedWindows, stats.Windows, stats.MostStepsPerWindow)
	}
	return err
}

func TestCheckersAcceptCorrectHistories(t *testing.T) {
	fired := map[string]int{}
	for seed := range uint64(400) {
		gen := generateHistory(seed, 2+int(seed%7), 300)
		if err := Check(gen.h); err != nil {
			t.Fatalf("seed %d: Check(correct history) = %v, want nil", seed, err)
		}
		if err := checkLinearizable(t, gen.h); err != nil {
			t.Fatalf("seed %d: CheckWithPorcupine(correct history) = %v, want nil", seed, err)
		}

		for what, n := range gen.eventCounts {
			fired[what] += n
		}
	}

	for _, what := range []string{
		"leader", "unknown", "lost", "late", "retry", "gap", "duplicate", "forgotten", "truncate",
	} {
		if fired[what] < 100 {
			t.Errorf("generator produced event %q %d times, want at least 100", what, fired[what])
		}
	}

	t.Log(fired)
}
