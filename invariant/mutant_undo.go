package invariant

// Planted bugs of kvcli undo (docs/operate/undo.md).
const (
	UndoOverlooksRecreated Mutant = "UndoOverlooksRecreated" // a key that the interval deleted and wrote again is not named
	UndoOverlooksRepeated  Mutant = "UndoOverlooksRepeated"  // a key that the interval deleted twice counts as restored
	UndoKeepsOverwrites    Mutant = "UndoKeepsOverwrites"    // a value of the interval stays if the one that it replaced has expired
)
