package selector

// The sizes in bytes of the parts of a syntax tree on a 64-bit machine.
const (
	nodeBytes        = 80 // an upper bound for any node, including its place in a list of terms
	stringBytes      = 16
	likePatternBytes = 352
	stateSetBytes    = 32
)

// Size returns an estimate of the memory that the selector occupies, in bytes. It is 0 for a nil Selector.
func (s *Selector) Size() int {
	if s == nil {
		return 0
	}
	// Names and strings are substrings of the text, except for strings that contain a quote.
	return 2*len(s.text) + sizeOf(s.root)
}

// sizeOf returns the memory of the given syntax trees in bytes, without the content of their strings.
func sizeOf(exprs ...expr) (size int) {
	for _, e := range exprs {
		size += nodeBytes
		switch e := e.(type) {
		case *arithmeticExpr:
			size += sizeOf(e.left, e.right)
		case *comparisonExpr:
			size += sizeOf(e.left, e.right)
		case *betweenExpr:
			size += sizeOf(e.operand, e.low, e.high)
		case *inExpr:
			size += sizeOf(e.operand) + cap(e.values)*stringBytes
		case *likeExpr:
			size += sizeOf(e.operand) + likePatternBytes + cap(e.pattern.positionsByByteClass)*stateSetBytes
		case *unaryMinusExpr:
			size += sizeOf(e.operand)
		case *isNullExpr:
			size += sizeOf(e.operand)
		case *notExpr:
			size += sizeOf(e.operand)
		case andExpr:
			size += sizeOf(e...)
		case orExpr:
			size += sizeOf(e...)
		}
	}
	return size
}
