-- Replaces the functions of `table`, and `unpack`, that Lua 5.1 cannot run safely.
--
-- The originals cut positions to 32 bits, and loop in C, where the time limit does not apply. The length of a table is no
-- bound for these loops: a table with 31 keys can have the length 2^30.

local native, outside = ...

local error, getmetatable, rawget, rawset = outside.error, outside.getmetatable, outside.rawget, outside.rawset
local select, tonumber, type, unpack = outside.select, outside.tonumber, outside.type, outside.unpack
local table, check_time, is_native = outside.table, native.check_time, native.is_native
local foreach, foreachi = table.foreach, table.foreachi
local insert, remove, sort = table.insert, table.remove, table.sort

-- Positions below this limit, and the sum of two of them, fit 32 bits.
local POSITION_MAX = 2 ^ 30

-- Rounds towards zero, as C does.
local function whole(number)
  if number < 0 then return number + -number % 1 end
  return number - number % 1
end

-- Each test of a range is written so that NaN fails it.
function outside.unpack(...)
  local list, from, to = ...
  if (from ~= nil or to ~= nil) and type(list) == "table" then
    from, to = from == nil and 1 or tonumber(from), to == nil and #list or tonumber(to)
    if from and to and not (-POSITION_MAX < from and from < POSITION_MAX and -POSITION_MAX < to and to < POSITION_MAX) then
      if from > to then return end
      error("too many results to unpack")
    end
  end
  return unpack(...)
end

-- Copies each of the elements `first` to `last` from its neighbour at the distance `step`.
local function shift(list, first, last, step)
  if getmetatable(list) == nil then
    for at = first, last, step do list[at] = list[at + step] end
  else
    for at = first, last, step do rawset(list, at, rawget(list, at + step)) end
  end
end

-- In these functions, the original handles the cases without a loop, and reports arguments of a wrong type.
function table.insert(...)
  if select("#", ...) ~= 3 then return insert(...) end
  local list, position, value = ...
  position = type(list) == "table" and tonumber(position)
  if not position then return insert(...) end
  if not (-2 ^ 31 < position and position < 2 ^ 31) then
    error("bad argument #2 to 'insert' (position out of bounds)")
  end
  position = whole(position)
  shift(list, #list + 1, position + 1, -1)
  rawset(list, position, value)
end

function table.remove(...)
  local list, position = ...
  position = position ~= nil and type(list) == "table" and tonumber(position)
  if not position then return remove(...) end
  local last = #list
  if not (1 <= position and position < last + 1) then return end
  position = whole(position)
  local value = rawget(list, position)
  shift(list, position, last - 1, 1)
  rawset(list, last, nil)
  return value
end

-- A function in C or Rust runs no instruction, so a loop in C that calls it would never reach the hook.
local function hooked(run)
  if not is_native(run) then return run end
  return function(a, b) return (run(a, b)) end
end

function table.foreach(list, run)
  return foreach(list, hooked(run))
end

function table.foreachi(list, run)
  return foreachi(list, hooked(run))
end

local function is_less(a, b)
  if type(a) == "string" and #a > 10000 then check_time() end
  return a < b
end

function table.sort(list, is_before)
  if type(list) == "table" and #list >= POSITION_MAX then error("bad argument #1 to 'sort' (array too big)") end
  sort(list, is_before == nil and is_less or hooked(is_before))
end
