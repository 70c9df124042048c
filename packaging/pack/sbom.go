package main

import (
	"encoding/hex"
	"encoding/json"
	"maps"
	"net/url"
	"slices"
)

// purl returns the package URL by which scanners identify a module.
func (m module) purl() string { return "pkg:golang/" + m.path + "@" + url.QueryEscape(m.version) }

// billOfMaterials describes the programs in CycloneDX 1.5. It omits the optional time and serial
// number, so that it is reproducible.
func billOfMaterials(version string, programs []program) ([]byte, error) {
	type object = map[string]any
	var components, dependencies []object
	var names []string
	for _, p := range programs {
		var uses []string
		for _, m := range slices.SortedFunc(maps.Keys(p.modules), module.compare) {
			uses = append(uses, m.purl())
		}
		names = append(names, p.name)
		dependencies = append(dependencies, object{"ref": p.name, "dependsOn": uses})
		components = append(components, object{
			"type": "application", "bom-ref": p.name, "name": p.name, "version": version,
			"hashes": []object{{"alg": "SHA-256", "content": hex.EncodeToString(p.sum[:])}},
		})
	}
	for _, m := range slices.SortedFunc(maps.Keys(allModules(programs)), module.compare) {
		components = append(components, object{
			"type": "library", "bom-ref": m.purl(), "purl": m.purl(), "name": m.path, "version": m.version,
		})
	}
	text, err := json.MarshalIndent(object{
		"bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1,
		"metadata": object{
			"component": object{"type": "application", "bom-ref": "release", "name": "kvd", "version": version},
		},
		"components":   components,
		"dependencies": append(dependencies, object{"ref": "release", "dependsOn": names}),
	}, "", "  ")
	return append(text, '\n'), err
}
