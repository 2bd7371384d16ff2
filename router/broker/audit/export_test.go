package audit

const LinesPerRequestMax = linesPerRequestMax
