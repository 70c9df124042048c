// Package memory tests the memory budget on real processes, through every port.
package memory
