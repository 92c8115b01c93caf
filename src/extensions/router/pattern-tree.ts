/*
 * Finds those of thousands of patterns that match an event, at the cost of the ones that do.
 *
 * The patterns form a tree. Each step down is one segment of a pattern, so patterns that begin alike share nodes. To find an
 * event, its segments are followed down the tree, from a set of nodes to the set of nodes after them: the segment `a` leads
 * to the child for `a`, to that for `*`, and to those for groups that contain `a`.
 */

import type { BusEvent } from '../../core/api/event.ts'
import { ANY_SEGMENTS, ONE_SEGMENT, type PatternSegment, SEPARATOR, splitInput } from './pattern.ts'

/** Most nodes belong to one pattern and live as short as it does, so parts that few nodes need are made when they do. */
class Node<Value> {
  /** By their segment. The key of a group is its literals joined by dots, which no input's segment can be. */
  children: Map<string, Node<Value>> | undefined
  /** This node is the child for `**`, so any segment leads back to it. */
  readonly isRepeating: boolean
  /** This node is the child for a literal: the children for groups that contain the literal. */
  groups: Set<Node<Value>> | undefined
  /** The values of the patterns that end here. */
  values: Set<Value> | undefined
  /** Number of patterns that go through this node. */
  uses = 0
  /** The last search step that reached this node. A step may lead here twice, and counts it once. */
  reachedInStep = 0

  constructor(isRepeating: boolean) {
    this.isRepeating = isRepeating
  }
}

/** Results of searches for one type. They are remembered until the tree changes. */
interface TypeMemo<Value> {
  readonly system: unknown
  /** The nodes after system and type, from which a path is searched. */
  readonly nodes: readonly Node<Value>[]
  valuesByPath: Map<unknown, readonly Value[]>
}

// A search takes twenty times as long as a look at what is remembered.
const MAX_REMEMBERED_TYPES = 16
const MAX_REMEMBERED_PATHS = 2048

export class PatternTree<Value> {
  readonly #root = new Node<Value>(false)
  #memoByType = new Map<unknown, TypeMemo<Value>>()
  #step = 0

  add(pattern: readonly PatternSegment[], value: Value): void {
    const end = this.#use(pattern, 1)
    end.values ??= new Set()
    end.values.add(value)
  }

  /** Also drops the nodes that no other pattern uses. The pattern must have been added with this value. */
  delete(pattern: readonly PatternSegment[], value: Value): void {
    this.#use(pattern, -1).values?.delete(value)
  }

  /** The values of all patterns that match, each once. */
  find({ id, system, type, path }: BusEvent): readonly Value[] {
    let memo = this.#memoByType.get(type)
    if (!memo || memo.system !== system) {
      memo = { system, nodes: this.#search(system, type), valuesByPath: new Map() }
      if (this.#memoByType.size >= MAX_REMEMBERED_TYPES) this.#forget()
      this.#memoByType.set(type, memo)
    }
    const remembered = memo.valuesByPath.get(path)
    if (remembered) return remembered
    const found: Value[] = []
    for (const { values } of this.#follow(memo.nodes, splitInput(path))) {
      if (values) for (const value of values) found.push(value)
    }
    // An ephemeral event must leave nothing behind.
    if (id === undefined) return found
    if (memo.valuesByPath.size >= MAX_REMEMBERED_PATHS) memo.valuesByPath = new Map()
    memo.valuesByPath.set(path, found)
    return found
  }

  /** The nodes from which a path is searched. */
  #search(system: unknown, type: unknown): readonly Node<Value>[] {
    const start: Node<Value>[] = []
    this.#step++
    this.#reach(this.#root, start)
    return this.#follow(start, [...splitInput(system), SEPARATOR, ...splitInput(type), SEPARATOR])
  }

  /** The nodes to which the segments lead from these. */
  #follow(start: readonly Node<Value>[], segments: readonly string[]): readonly Node<Value>[] {
    let nodes = start
    for (const segment of segments) {
      const reached: Node<Value>[] = []
      this.#step++
      for (const node of nodes) {
        if (segment !== SEPARATOR) {
          if (node.isRepeating) this.#reach(node, reached)
          if (segment !== '') this.#reach(node.children?.get(ONE_SEGMENT), reached)
        }
        this.#reach(node.children?.get(segment), reached)
      }
      nodes = reached
    }
    return nodes
  }

  /** Reaches a node, its groups, and the child for `**`, which may match no segment at all. */
  #reach(node: Node<Value> | undefined, reached: Node<Value>[]): void {
    if (!node || node.reachedInStep === this.#step) return
    node.reachedInStep = this.#step
    reached.push(node)
    this.#reach(node.children?.get(ANY_SEGMENTS), reached)
    if (node.groups) for (const group of node.groups) this.#reach(group, reached)
  }

  /** Makes a new map. A cleared one keeps its old table alive beside what it holds next, until the collector has moved it. */
  #forget(): void {
    this.#memoByType = new Map()
  }

  /** The node at the end of a pattern, with one use more or fewer on every node down to it. */
  #use(pattern: readonly PatternSegment[], change: 1 | -1): Node<Value> {
    if (this.#memoByType.size > 0) this.#forget()
    let node = this.#root
    for (const segment of pattern) {
      const parent = node
      if (typeof segment === 'string') node = useChild(parent, segment, change)
      else {
        // One node for the whole group, which the nodes of its literals refer to. A branch for each literal would multiply
        // with those of the next group.
        node = useChild(parent, segment.join('.'), change)
        for (const literal of segment) {
          const literalNode = useChild(parent, literal, change)
          literalNode.groups ??= new Set()
          if (node.uses > 0) literalNode.groups.add(node)
          else literalNode.groups.delete(node)
        }
      }
    }
    return node
  }
}

/** The child for a segment. It is made for its first use, and leaves the tree with its last. */
function useChild<Value>(parent: Node<Value>, segment: string, change: 1 | -1): Node<Value> {
  parent.children ??= new Map()
  const node = parent.children.get(segment) ?? new Node<Value>(segment === ANY_SEGMENTS)
  node.uses += change
  if (node.uses > 0) parent.children.set(segment, node)
  else parent.children.delete(segment)
  return node
}
