package harness

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestRoundsRotateConfigurationOrder(t *testing.T) {
	var turns [][2]int
	if err := RunInRotatingOrder(3, 3, func(round, arm int) error {
		turns = append(turns, [2]int{round, arm})
		return nil
	}); err != nil {
		t.Fatal(err)
	}

	want := [][2]int{{0, 0}, {0, 1}, {0, 2}, {1, 1}, {1, 2}, {1, 0}, {2, 2}, {2, 0}, {2, 1}}
	if !slices.Equal(turns, want) {
		t.Errorf("RunInRotatingOrder ran the (round, configuration) pairs %v, want %v", turns, want)
	}

	failed := errors.New("failed")
	turn := 0
	if err := RunInRotatingOrder(3, 3, func(int, int) error {
		turn++
		return failed
	}); !errors.Is(err, failed) || turn != 1 {
		t.Errorf("RunInRotatingOrder(failing callback) = %v after %d calls, want the callback's error after 1",
			err, turn)
	}
}

func TestRoundsContinueAfterFailedRun(t *testing.T) {
	failed := errors.New("no disk")
	all, err := RunRounds(t.Context(), 2, []string{"works", "broken"}, func(arm int) (*int, error) {
		return new(int), []error{nil, failed}[arm]
	})

	if !errors.Is(err, failed) || !strings.Contains(err.Error(), "broken, round 2") {
		t.Errorf("RunRounds = %v, want the error of broken in round 2", err)
	}
	if len(all[0].successes()) != 2 || all[1].Label() != "broken (2 of 2 runs failed)" {
		t.Errorf("RunRounds = %+v, want 2 results of works and 2 failures of broken", all)
	}
}
