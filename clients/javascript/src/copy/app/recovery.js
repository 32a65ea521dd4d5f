// The code for rare accidents. The web page loads it on demand, to keep its first load small.
//
// Applications import it with the rest. For an `import()`, a bundler would make a separate file,
// which is missing after a reload without a network.

export * from "./deferred.js";
export * from "./lost_fields.js";
export * from "./set_aside.js";
export * from "./suspension.js";
