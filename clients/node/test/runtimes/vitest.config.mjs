// Like an installed package, the build is loaded by Node.js itself.
export default { test: { include: ["vitest.case.mjs"], server: { deps: { external: [/\/dist\//, /\.cjs$/] } } } };
