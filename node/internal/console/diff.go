package console

import "slices"

const (
	diffCellsMax     = 4 << 20 // pairs of lines that one diff compares
	diffContextLines = 4
)

type diffLine struct {
	Mark string // "+", "-" or " "
	Text string
}

// diffLines returns the changed lines with their context, or nil if the texts are equal.
func diffLines(before, after []string) (shown []diffLine) {
	shorter := min(len(before), len(after))
	var head, tail int
	for head < shorter && before[head] == after[head] {
		head++
	}
	for head+tail < shorter && before[len(before)-1-tail] == after[len(after)-1-tail] {
		tail++
	}

	middle := alignLines(before[head:len(before)-tail], after[head:len(after)-tail])
	if len(middle) == 0 {
		return nil
	}

	all := slices.Concat(markLines(" ", before[:head]), middle, markLines(" ", before[len(before)-tail:]))
	gap := diffLine{" ", "…"}
	for i, line := range all {
		nearby := all[max(0, i-diffContextLines):min(len(all), i+diffContextLines+1)]
		if slices.ContainsFunc(nearby, func(l diffLine) bool { return l.Mark != " " }) {
			shown = append(shown, line)
		} else if i == 0 || shown[len(shown)-1] != gap {
			shown = append(shown, gap)
		}
	}
	return shown
}

// alignLines keeps a longest common subsequence. Beyond diffCellsMax, it replaces all lines.
func alignLines(before, after []string) (lines []diffLine) {
	if len(before)*len(after) > diffCellsMax {
		return append(markLines("-", before), markLines("+", after)...)
	}

	// common[i][j] is the length of the longest common subsequence of before[i:] and after[j:].
	common := make([][]uint16, len(before)+1)
	common[len(before)] = make([]uint16, len(after)+1)
	for i := range slices.Backward(before) {
		common[i] = make([]uint16, len(after)+1)
		for j := range slices.Backward(after) {
			common[i][j] = max(common[i+1][j], common[i][j+1])
			if before[i] == after[j] {
				common[i][j] = common[i+1][j+1] + 1
			}
		}
	}

	var i, j int
	for i < len(before) && j < len(after) {
		switch {
		case before[i] == after[j]:
			lines = append(lines, diffLine{" ", before[i]})
			i++
			j++
		case common[i+1][j] >= common[i][j+1]:
			lines = append(lines, diffLine{"-", before[i]})
			i++
		default:
			lines = append(lines, diffLine{"+", after[j]})
			j++
		}
	}
	return slices.Concat(lines, markLines("-", before[i:]), markLines("+", after[j:]))
}

func markLines(mark string, texts []string) (lines []diffLine) {
	for _, text := range texts {
		lines = append(lines, diffLine{mark, text})
	}
	return lines
}
