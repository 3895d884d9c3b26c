import com.fasterxml.jackson.databind.ObjectMapper;
import com.google.re2j.Pattern;
import com.google.re2j.PatternSyntaxException;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Random;
import java.util.Set;

/**
 * Prints what RE2/J makes of regular expressions: why it refuses one, or for each name whether all of it matches. They
 * are those below, and as many random ones as the argument says.
 */
public final class Patterns {
    private static final List<String> NAMES = List.of("", "a", "b", "A", "k", "K", "s", "1", "_", "-", ".", "aa", "ab",
        "aB", "ba", "a1", "a-", "a.b", "a-b", "aaa", "abab", "t.a", "txa", "orders.eu-1", "t{", "{", "}", "[", "]", "^",
        "&", ":", " ", "\n", "\u000b", "a\nb", "a b", "é", "É", "aé", "α", "\u212a", "\u0663", "\ud83d\ude00");

    private static final String WRITTEN = """
        \\Qt.a\\E \\Qt.a \\Q\\E \\Qa\\E* \\Qab\\E+ a\\Q\\E* \\E [\\Qa\\E] [\\w-.]+ [\\w.-]{1,244} [\\w.-]{1,249}
        \\w{1,1000} \\w{1001} .{0,1000} t{ t{1 t{1, t{,2} a{2,1} a{02} a{0} a{1}{2} a{2}? a{2}?? a{99999999999}
        a{1,2,3} {1} {* a** a*+ a+? a*(?i)* (?i)* a|* (*) [a[] [[a]] [a&&b] [a--b] [a~~b] []a] [^]a] [] [^] [a-]
        [-a] [a-\\d] [\\d-a] [b-a] [a-b-c] [[:alpha:]] [[:^alpha:]] [[:foo:]] [[:alpha] [[:]] [:alpha:]
        [[:space:]] [[:word:][:punct:]] \\s \\S \\d \\D \\W \\b a\\b a\\B. \\bé \\Aa\\z a\\Z \\G \\C \\h \\R \\K
        \\e \\< \\> \\_ \\é \\b{start} \\1 \\8 \\0 \\12 \\141 \\1411 \\x61 \\x6 \\x+1 \\x{61} \\x{} \\x{+61}
        \\x{0000000061} \\x{110000} \\x{d800} [^\\x{d800}] [\\x{d7ff}-\\x{d800}] \\x{1F600} \\u0061 a\\ \\pL
        \\pN \\PL \\p{Lu} \\p{^Lu} \\P{^Lu} \\p{Greek} \\p{greek} \\p{IsGreek} \\p{Latin}+ \\p{Han} \\p{Any}
        \\P{Any} \\p{Alpha} \\p{Letter} \\p{Cs} \\P{Cs} \\p{Cn} \\pC \\p{Unknown} \\p{sc=Greek} \\p \\p{ \\p{}
        \\pé (?i)k (?i)[k] (?i)[^k] (?i)\\W (?i)\\x{212a} (?i)\\p{Lu} (?i)\\P{Lu} (?i)[[:upper:]]
        (?i)[[:^lower:]] (?i)é (?i:a)b (a(?i))b a(?i)b|a (?i)a(?-i)b (?i-i)a (?-)a (?i-)a (?--i)a (?)a (?:) ()
        (|a) a|| (?x)a (?u)a (?R)a (?U)a+ (?s). (?s)a.b (?m)a$\\n^b a$\\n^b ^a$ ^*a $+ (?P<n>a) (?<n>a) (?<1>a)
        (?<>a) (?<n (?<a-b>a) (?<n>a)(?<n>b) (?P=n) (?=a) (?!a) (?<=a)b (?<!a)b (?>a) (?#a) (? ( ) a)(b (a
        orders\\..* ^orders\\.(eu|us)-\\d+$ .*\\.eu-[0-9] [^_].* (a|ab)(c|bab)? (a*)*b (a{2}){1,2} # a#b
        """;

    private static final String[] PARTS = """
        a a a b b A k s 1 _ - - . . é É & : , ^ $ | | * * + ? ? ( ( ) ) ) [ [ ] ] [^ { } {2} {1,2} {0,} {0} (?:
        (?i) (?i: (?-i) (?s) (?m) (?<n> \\ \\w \\W \\d \\D \\s \\S \\b \\B \\A \\z \\Q \\E \\. \\- \\n \\x61 \\0
        \\pL \\p{Lu} \\PL [:alpha:] [:^digit:] a-z A-Z [a-k] [^a] (a|b) (a*) [\\w-] \\x{212a}
        """.trim().split("\\s+");

    public static void main(String[] arguments) throws Exception {
        Set<String> patterns = new LinkedHashSet<>(List.of("", "a b"));
        patterns.addAll(List.of(WRITTEN.trim().split("\\s+")));
        int count = patterns.size() + (arguments.length > 0 ? Integer.parseInt(arguments[0]) : 600);
        Random random = new Random(1);
        while (patterns.size() < count) {
            List<String> parts = new ArrayList<>();
            random.ints(1 + random.nextInt(7), 0, PARTS.length).forEach(at -> parts.add(PARTS[at]));
            patterns.add(String.join("", parts));
        }
        ObjectMapper json = new ObjectMapper();
        System.out.println(json.writeValueAsString(NAMES));
        for (String pattern : patterns) {
            System.out.println(json.writeValueAsString(List.of(pattern, verdict(pattern))));
        }
    }

    private static String verdict(String text) {
        try {
            Pattern pattern = Pattern.compile(text);
            return String.join("", NAMES.stream().map(name -> pattern.matcher(name).matches() ? "1" : "0").toList());
        } catch (PatternSyntaxException refused) {
            return refused.getDescription();
        }
    }
}
