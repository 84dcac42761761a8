/** A scalar as JSON text, a list, or named members. JSDoc cannot declare a type that contains itself. */
export type Tree = string | Tree[] | { members: [string, Tree][] };
