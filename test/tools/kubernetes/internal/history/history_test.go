package history

import "testing"

func TestCheckFindsEachFault(t *testing.T) {
	a, b, c := Record{0, 0, 0}, Record{1, 0, 1}, Record{0, 1, 2}
	if err := Check([]Record{a, b, c}, []Record{b, a, c}); err != nil {
		t.Errorf("Check(interleaved partitions) = %v, want nil", err)
	}

	for fault, read := range map[string][]Record{
		"lost":          {a, b},
		"read twice":    {a, b, c, c},
		"written twice": {a, b, c, {0, 2, 2}},
		"reordered":     {c, b, a},
		"moved":         {a, b, {0, 2, 2}},
	} {
		if Check([]Record{a, b, c}, read) == nil {
			t.Errorf("Check(%s record) = nil, want an error", fault)
		}
	}

	swapped := []Record{{0, 0, 1}, {0, 1, 0}}
	if Check(swapped, swapped) == nil {
		t.Error("Check(records written out of order) = nil, want an error")
	}
}
